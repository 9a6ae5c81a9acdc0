package bounded

import "encoding/json"

// Fields reads single fields of a JSON object of any size. It decodes only the objects on the way to these
// fields, because a whole object in maps takes many times the memory of its text.
type Fields struct {
	text    []byte
	members map[string]*Fields
}

// NewFields returns the fields of a JSON object.
func NewFields(text []byte) *Fields { return &Fields{text: text} }

// UnmarshalJSON keeps a copy of the text.
func (f *Fields) UnmarshalJSON(text []byte) error {
	*f = Fields{text: append([]byte(nil), text...)}
	return nil
}

// Value returns the value at a path as [Untyped] decodes it. It returns nil if there is none, or if [Untyped]
// refuses it.
func (f *Fields) Value(path ...string) (value any) {
	if f == nil {
		return nil
	}
	if len(path) == 0 {
		_ = Untyped(f.text, &value)
		return value
	}
	if f.members == nil {
		f.members = map[string]*Fields{}
		_ = json.Unmarshal(f.text, &f.members) // A value of another type has no members.
	}
	return f.members[path[0]].Value(path[1:]...)
}
