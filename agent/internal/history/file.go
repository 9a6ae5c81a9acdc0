package history

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/base/clock"
	"github.com/holdfast-ipam/holdfast/internal/ipam/assignment"
)

// The file has one JSON object on each line. The first line says since when the history is complete, and each
// other line is the new state of an assignment. Changes are appended, and the file is replaced when it has
// grown too much. The file is never synced, because a sync would delay the journal's syncs on the same disk.
const (
	// maxAppendedLines is how many changes are appended before the file is replaced. It also limits the
	// changes that wait in memory for a slow disk.
	maxAppendedLines = 2000
	// maxFileBytes is how much of the file is read. No file of an agent is as large.
	maxFileBytes = 32 << 20
	// saveRetryPause is the pause after a failed write.
	saveRetryPause = time.Minute
	// finalSaveTimeout is how long an agent that stops waits for the last write.
	finalSaveTimeout = 2 * time.Second
)

// fileHeader is the first line of the file.
type fileHeader struct {
	CompleteSince time.Time `json:"completeSince"`
}

// fileLine is the stored state of an assignment. The assignment has ended if Until is set and Suspended is not.
type fileLine struct {
	assignment.Record
	Suspended bool `json:"suspended,omitempty"`
}

// loadFile restores the assignments from the readable lines of the file. It fails unless all lines were readable.
func (r *Recorder) loadFile() error {
	f, err := os.OpenFile(r.config.Path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // A named pipe must not block the start.
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(io.LimitReader(f, maxFileBytes))
	var header fileHeader
	var damage error
	if !lines.Scan() || json.Unmarshal(lines.Bytes(), &header) != nil || header.CompleteSince.IsZero() {
		damage = errors.New("the first line is missing or invalid")
	}
	r.completeSince = header.CompleteSince
	for lines.Scan() {
		var line fileLine
		switch err := json.Unmarshal(lines.Bytes(), &line); {
		case err != nil || !line.Address.IsValid():
			damage = errors.New("a line is invalid")
		case line.Until.IsZero() || line.Suspended:
			r.open[line.Address] = &openAssignment{Record: line.Record, suspended: line.Suspended}
		default:
			r.rememberEnded(line.Record)
		}
	}
	return errors.Join(damage, lines.Err())
}

// queueForFile notes the new state of an assignment for the next write of the file. The caller holds r.mu.
func (r *Recorder) queueForFile(a *openAssignment) {
	r.appended++
	if r.mustRewrite = r.mustRewrite || r.appended > maxAppendedLines; r.mustRewrite {
		r.unsaved = nil
	} else {
		r.unsaved = append(r.unsaved, fileLine{a.Record, a.suspended})
	}
	clock.Wake(r.wake)
}

// Run writes each change to the file, until ctx ends. It logs the first of a series of failures, and retries.
func (r *Recorder) Run(ctx context.Context) {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		r.saveUntilDone(ctx)
	}()
	<-ctx.Done()
	select {
	case <-stopped:
	case <-time.After(finalSaveTimeout): // A write that hangs must not keep the agent from stopping.
	}
}

func (r *Recorder) saveUntilDone(ctx context.Context) {
	for failing := false; ; {
		isLast := ctx.Err() != nil
		err := r.Save()
		if err != nil && !failing {
			r.config.Log.Warn("the history of addresses is not saved, and will not survive a restart: is the disk full or read-only?", "err", err)
		}
		if isLast {
			return
		}
		if failing = err != nil; failing {
			clock.Sleep(ctx, saveRetryPause, nil)
			continue
		}
		select {
		case <-ctx.Done():
		case <-r.wake:
		}
	}
}

// Save brings the file up to date. Calls must not overlap.
func (r *Recorder) Save() (err error) {
	switch header, lines := r.takeUnsavedLines(); {
	case header != nil:
		err = replaceFile(r.config.Path, header, lines)
	case len(lines) > 0:
		err = writeLines(r.config.Path, os.O_APPEND, nil, lines)
	}
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mustRewrite = true // The file may be gone, or end with half a line.
	}
	return err
}

// takeUnsavedLines returns the lines to append. If the file has to be replaced, it returns a header and all lines.
func (r *Recorder) takeUnsavedLines() (header *fileHeader, lines []fileLine) {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines, r.unsaved = r.unsaved, nil
	if !r.mustRewrite {
		return nil, lines
	}
	r.mustRewrite, r.appended = false, 0
	lines = make([]fileLine, 0, len(r.ended)+len(r.open))
	for _, record := range r.ended {
		lines = append(lines, fileLine{Record: record})
	}
	for _, a := range r.open {
		lines = append(lines, fileLine{a.Record, a.suspended})
	}
	return &fileHeader{r.completeSince}, lines
}

// replaceFile writes a new file, and renames it to path. A failure leaves nothing behind that could take the
// journal's space on a full disk.
func replaceFile(path string, header *fileHeader, lines []fileLine) error {
	next := path + ".new"
	err := writeLines(next, os.O_CREATE|os.O_TRUNC, header, lines)
	if err == nil {
		err = os.Rename(next, path)
	}
	if err != nil {
		_ = os.Remove(next) // The file may not exist.
	}
	return err
}

// writeLines opens a file with the flags, and writes the header, which may be nil, and the lines.
func writeLines(path string, flags int, header *fileHeader, lines []fileLine) error {
	f, err := os.OpenFile(path, flags|os.O_WRONLY|syscall.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	buffer := bufio.NewWriter(f)
	encoder := json.NewEncoder(buffer)
	if header != nil {
		err = encoder.Encode(header)
	}
	for i := 0; i < len(lines) && err == nil; i++ {
		err = encoder.Encode(&lines[i])
	}
	if err == nil {
		err = buffer.Flush()
	}
	return errors.Join(err, f.Close())
}
