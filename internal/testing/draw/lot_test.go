package draw

import (
	"strings"
	"testing"
)

func TestSeedAloneDecidesTheOrder(t *testing.T) {
	order := func(items, seed string) string {
		return strings.Join(Shuffled(strings.Fields(items), seed, strings.ToUpper), " ")
	}
	if x, y := order("a b c d e f", "one"), order("f e d c b a", "one"); x != y {
		t.Errorf("one seed gives %q and %q", x, y)
	}
	if x, y := order("a b c d e f", "one"), order("a b c d e f", "two"); x == y {
		t.Errorf("two seeds give %q", x)
	}
}

func TestEachItemIsInOneShare(t *testing.T) {
	for index := range 7 {
		shares := 0
		for _, text := range []string{"1/3", "2/3", "3/3"} {
			if share, err := ParseShare(text); err == nil && share.Has(index) {
				shares++
			}
		}
		if shares != 1 {
			t.Errorf("item %d is in %d shares", index, shares)
		}
	}
}

func TestTextThatIsNoShareIsRefused(t *testing.T) {
	for _, text := range []string{"", "2", "0/3", "4/3", "1/0", "-1/3", "1/3x", "1/99999999999"} {
		if share, err := ParseShare(text); err == nil {
			t.Errorf("%q is the share %+v", text, share)
		}
	}
}
