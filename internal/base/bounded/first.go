package bounded

import (
	"fmt"
	"strings"
)

// First returns the items that a message shows. If there are others, a last item counts them in a format
// such as "and %d more".
func First(items []string, shown int, format string) []string {
	if more := len(items) - shown; more > 0 {
		return append(items[:shown:shown], fmt.Sprintf(format, more))
	}
	return items
}

// JoinFirst joins the items that a message shows. If there are others, it counts them after a space, in a format
// such as "and %d more".
func JoinFirst(items []string, separator string, shown int, format string) string {
	if more := len(items) - shown; more > 0 {
		return strings.Join(items[:shown], separator) + " " + fmt.Sprintf(format, more)
	}
	return strings.Join(items, separator)
}
