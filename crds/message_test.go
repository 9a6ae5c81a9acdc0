package crds_test

import (
	"regexp"
	"strings"
)

// hasMessage reports whether an error of the API server contains a text. Older API servers print the type of
// a field that breaks a rule, and newer ones its value. The comparison leaves both out for an older server.
func hasMessage(err error, want string) bool {
	got := err.Error()
	if strings.Contains(got, want) {
		return true
	}
	fieldType := regexp.MustCompile(`Invalid value: "(object|array|string|integer)": `)
	fieldValue := regexp.MustCompile(`Invalid value(: "[^"]*"|: -?\d+)?: `)
	return strings.Contains(fieldType.ReplaceAllString(got, "Invalid: "), fieldValue.ReplaceAllString(want, "Invalid: "))
}
