package selection

import (
	"fmt"
	"strings"
)

// UnknownKeyWarnings returns one warning for each pool annotation ([PoolAnnotation], [PoolListAnnotation]) whose
// JSON has unknown keys. As with Spiderpool, the pod still gets its addresses according to the known keys.
func UnknownKeyWarnings(annotations map[string]string) (warnings []string) {
	for _, annotation := range []struct{ key, want string }{{PoolAnnotation, examplePool}, {PoolListAnnotation, examplePoolList}} {
		if keys := unknownPoolAnnotationKeys(annotations[annotation.key]); len(keys) > 0 {
			warnings = append(warnings, fmt.Sprintf("annotation %s has unknown keys, which have no effect: %s: want %s", annotation.key, strings.Join(keys, ", "), annotation.want))
		}
	}
	return warnings
}
