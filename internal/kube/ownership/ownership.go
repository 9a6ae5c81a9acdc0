// Package ownership changes which field managers own the fields of an object. A server-side apply without
// force, as Helm 4 makes it, fails if it would change a field that another manager owns. A field without an
// owner keeps its value, and any manager may apply another value.
package ownership

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/structured-merge-diff/v7/fieldpath"
)

// Manager is an entry of an object's metadata.managedFields.
type Manager struct {
	entry  metav1.ManagedFieldsEntry
	fields *fieldpath.Set
}

// Managers are all field managers of an object.
type Managers []*Manager

// Decode parses an object's metadata.managedFields.
func Decode(entries []metav1.ManagedFieldsEntry) (Managers, error) {
	var managers Managers
	for _, entry := range entries {
		m := &Manager{entry: entry, fields: fieldpath.NewSet()}
		if entry.FieldsV1 != nil {
			if err := m.fields.FromJSON(entry.FieldsV1.GetRawReader()); err != nil {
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
		text, err := m.fields.ToJSON()
		if err != nil {
			return nil, fmt.Errorf("write the fields of manager %s: %w", m.entry.Manager, err)
		}
		entry := m.entry
		entry.FieldsV1 = metav1.NewFieldsV1(string(text))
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
	field := setOf(path)
	return slices.ContainsFunc(all, func(m *Manager) bool { return !m.fields.RecursiveDifference(field).Equals(m.fields) })
}

// Disown takes the field with this path, and all its parts, from each of the managers.
func (all Managers) Disown(path ...string) {
	for _, m := range all {
		m.fields = m.fields.RecursiveDifference(setOf(path))
	}
}

// Assign makes each of the managers an owner of the field with this path.
func (all Managers) Assign(path ...string) {
	for _, m := range all {
		m.fields = m.fields.Union(setOf(path))
	}
}

// setOf returns the set that has only the field with this path.
func setOf(names []string) *fieldpath.Set {
	var path fieldpath.Path
	for _, name := range names {
		path = append(path, fieldpath.FieldNameElement(name))
	}
	return fieldpath.NewSet(path)
}
