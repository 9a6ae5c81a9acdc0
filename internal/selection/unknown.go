package selection

import (
	"fmt"
	"strings"
)

// UnknownKeys returns, for each of the annotations ippool and ippools with keys that mean nothing, a
// text that names them. The pod gets its addresses by the other keys, as with Spiderpool.
func UnknownKeys(annotations map[string]string) (texts []string) {
	for _, annotation := range []struct{ key, want string }{{PoolAnnotation, wantPool}, {PoolListAnnotation, wantPoolList}} {
		if keys := unknownKeys(annotations[annotation.key]); len(keys) > 0 {
			texts = append(texts, fmt.Sprintf("annotation %s has unknown keys, which have no effect: %s: want %s", annotation.key, strings.Join(keys, ", "), annotation.want))
		}
	}
	return texts
}
