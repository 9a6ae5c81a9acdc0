// Package draw lets the checks of this repository choose among their cases, with the same result on every machine.
package draw

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
)

// Shuffled returns items in an order that depends only on their names and on the seed, such as a commit.
func Shuffled[T any](items []T, seed string, name func(T) string) []T {
	return slices.SortedFunc(slices.Values(items), func(x, y T) int {
		placeX, placeY := sha256.Sum256([]byte(seed+name(x))), sha256.Sum256([]byte(seed+name(y)))
		return bytes.Compare(placeX[:], placeY[:])
	})
}

// Share is one of several parts of a list. Number counts from 1.
type Share struct{ Number, Of int }

// maxShares is more than any list here has cases.
const maxShares = 1000

// ParseShare parses a text such as "2/5".
func ParseShare(text string) (s Share, err error) {
	_, err = fmt.Sscanf(text, "%d/%d", &s.Number, &s.Of)
	isInRange := 1 <= s.Number && s.Number <= s.Of && s.Of <= maxShares
	if err != nil || !isInRange || text != fmt.Sprintf("%d/%d", s.Number, s.Of) {
		return Share{}, fmt.Errorf("%q is no share: write the second of five as 2/5", text)
	}
	return s, nil
}

// Has reports whether the share gets the item at an index, if the shares get their items in turn.
func (s Share) Has(index int) bool { return index%s.Of == s.Number-1 }
