// Package ownership changes which field managers own the fields of an object. A server-side apply without
// force, as Helm 4 makes it, fails if it would change a field that another manager owns. A field without an
// owner keeps its value, and any manager may apply another value.
package ownership

import (
	"encoding/json"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// fieldSet is a manager's fields in the format FieldsV1: a tree whose keys are "f:" and a field's name.
type fieldSet map[string]fieldSet

// Manager is an entry of an object's metadata.managedFields.
type Manager struct {
	entry  metav1.ManagedFieldsEntry
	fields fieldSet
}

// Managers are all field managers of an object.
type Managers []*Manager

// Decode parses an object's metadata.managedFields.
func Decode(entries []metav1.ManagedFieldsEntry) (Managers, error) {
	var managers Managers
	for _, entry := range entries {
		m := &Manager{entry: entry, fields: fieldSet{}}
		if entry.FieldsV1 != nil {
			text, err := json.Marshal(entry.FieldsV1)
			if err == nil {
				err = json.Unmarshal(text, &m.fields)
			}
			if err != nil {
				return nil, fmt.Errorf("read the fields of manager %s: %w", entry.Manager, err)
			}
		}
		managers = append(managers, m)
	}
	return managers, nil
}

// Encode returns the value for an object's metadata.managedFields.
func (all Managers) Encode() ([]metav1.ManagedFieldsEntry, error) {
	var entries []metav1.ManagedFieldsEntry
	for _, m := range all {
		entry := m.entry
		entry.FieldsV1 = &metav1.FieldsV1{}
		text, err := json.Marshal(m.fields)
		if err == nil {
			err = json.Unmarshal(text, entry.FieldsV1)
		}
		if err != nil {
			return nil, fmt.Errorf("write the fields of manager %s: %w", entry.Manager, err)
		}
		entries = append(entries, entry)
	}
	return entries, nil
}

// Select returns the managers whose names match.
func (all Managers) Select(matches func(name string) bool) Managers {
	return slices.DeleteFunc(slices.Clone(all), func(m *Manager) bool { return !matches(m.entry.Manager) })
}

// Own reports whether any of the managers owns the field with this path, or a part of that field.
func (all Managers) Own(path ...string) bool {
	return slices.ContainsFunc(all, func(m *Manager) bool {
		fields := m.fields
		for _, name := range path {
			fields = fields["f:"+name]
		}
		return fields != nil
	})
}

// Disown takes the field with this path, and all its parts, from each of the managers.
func (all Managers) Disown(path ...string) {
	for _, m := range all {
		m.fields.remove(path)
	}
}

func (s fieldSet) remove(path []string) {
	key := "f:" + path[0]
	if len(path) == 1 {
		delete(s, key)
		return
	}
	// An empty parent would mean that the manager owns the parent itself.
	if children := s[key]; len(children) > 0 {
		children.remove(path[1:])
		if len(children) == 0 {
			delete(s, key)
		}
	}
}

// Assign makes each of the managers an owner of the field with this path.
func (all Managers) Assign(path ...string) {
	for _, m := range all {
		fields := m.fields
		for _, name := range path {
			if fields["f:"+name] == nil {
				fields["f:"+name] = fieldSet{}
			}
			fields = fields["f:"+name]
		}
	}
}
