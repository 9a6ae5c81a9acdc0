package apitest

import (
	"regexp"
	"strings"
)

// MatchesSample reports whether a command's output is what the manual shows. In the sample, a line "…" stands
// for lines that are left out. The widths of columns may differ, and so may ages such as 2m30s.
func MatchesSample(output, sample string) bool {
	age := regexp.MustCompile(`^(\d+[smhd])+$`)
	normalize := func(text string) string {
		words := strings.Fields(text)
		for i := range words {
			words[i] = age.ReplaceAllString(words[i], "AGE")
		}
		return strings.Join(words, " ")
	}
	pattern := strings.ReplaceAll(regexp.QuoteMeta(normalize(sample)), "…", ".+")
	return regexp.MustCompile("^" + pattern + "$").MatchString(normalize(output))
}
