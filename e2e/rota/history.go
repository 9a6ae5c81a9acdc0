package rota

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
)

// Passes reads the last pass of each scenario from a file. A missing or damaged file is an empty history.
func Passes(path string) map[string]Pass {
	var passes map[string]Pass
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &passes) != nil || passes == nil {
		return map[string]Pass{}
	}
	return passes
}

// Record adds passes to the history in a file.
func Record(path string, passes map[string]Pass) error {
	all := Passes(path)
	maps.Copy(all, passes)
	text, err := json.MarshalIndent(all, "", "\t")
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, text, 0o644)
}
