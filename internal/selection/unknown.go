package selection

import (
	"fmt"
	"strings"
)

// UnknownKeys returns a warning for each of [PoolAnnotation] and [PoolListAnnotation] that has unknown keys.
// As with Spiderpool, the pod still gets its addresses according to the known keys.
func UnknownKeys(annotations map[string]string) (texts []string) {
	for _, annotation := range []struct{ key, want string }{{PoolAnnotation, examplePool}, {PoolListAnnotation, examplePoolList}} {
		if keys := unknownKeys(annotations[annotation.key]); len(keys) > 0 {
			texts = append(texts, fmt.Sprintf("annotation %s has unknown keys, which have no effect: %s: want %s", annotation.key, strings.Join(keys, ", "), annotation.want))
		}
	}
	return texts
}
