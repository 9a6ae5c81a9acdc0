package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// record is the result of one part of the soak.
type record struct {
	Part    string `json:"part"`
	Commit  commit `json:"commit"`
	Seconds int    `json:"seconds"`
	Passed  int    `json:"passed"`
	Failed  int    `json:"failed"`
	Skipped int    `json:"skipped"`
}

func (r record) count() count { return count{r.Passed, r.Failed, r.Skipped} }

// ledger is the path of a file with one record on each line, the oldest first.
type ledger string

// defaultLedger returns the ledger that all checkouts of a user share.
func defaultLedger() (ledger, error) {
	state := os.Getenv("XDG_STATE_HOME")
	if state == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", err
		}
		state = filepath.Join(home, ".local", "state")
	}
	return ledger(filepath.Join(state, "holdfast", "soak.jsonl")), nil
}

// read returns the records. A damaged line is left out, so its part runs again.
func (l ledger) read() (records []record, err error) {
	text, err := os.ReadFile(string(l))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for line := range bytes.Lines(text) {
		var r record
		if json.Unmarshal(line, &r) == nil {
			records = append(records, r)
		}
	}
	return records, err
}

func (l ledger) add(r record) error {
	line, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(filepath.Dir(string(l)), 0o755)
	}
	if err != nil {
		return err
	}
	f, err := os.OpenFile(string(l), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(append([]byte("\n"), line...)) // The line before may have been cut off.
	return errors.Join(err, f.Close())
}
