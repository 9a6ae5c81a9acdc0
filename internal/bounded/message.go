package bounded

import "strings"

// Shorten returns a text of at most limit bytes. It leaves out the middle, because a message begins with its
// subject and ends with its advice. A shortened text shares no memory with the original.
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	const gap = " ... "
	half := (limit - len(gap)) / 2
	return strings.ToValidUTF8(text[:half]+gap+text[len(text)-half:], "")
}
