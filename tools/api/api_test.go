package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const (
	released = `package shop
type Cart struct{ Items int }
func (c Cart) Total(vat bool) int { return 0 }
type Store interface{ Put(Cart) }
const Limit = 3
func New() *Cart { return nil }
`
	forwarder = `package shop
import "example/internal/store"
type (
	Cart  = store.Cart
	Store = store.Store
)
const Limit = store.Limit
func New() *Cart { return store.New() }
`
)

func module(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	files["go.mod"] = "module example\ngo 1.24\n"
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestChangesAreFoundBehindAnAlias(t *testing.T) {
	release := module(t, map[string]string{"shop/shop.go": released})
	for name, test := range map[string]struct{ from, to, exported, reasons, want string }{
		"a move":                {},
		"a renamed parameter":   {from: "vat", to: "tax"},
		"a new internal field":  {from: "Items int", to: "Items, More int"},
		"a lost field":          {from: "Items", to: "items", want: "shop.Cart.Items is gone"},
		"a changed method":      {from: "vat bool", to: "vat int", want: "shop.Cart.Total was func(bool) (int), and is func(int) (int)"},
		"a pointer receiver":    {from: "c Cart", to: "c *Cart", want: "shop.Cart.Total.value is gone"},
		"a field without ==":    {from: "Items int", to: "Items int; all []int", want: "shop.Cart.== is gone"},
		"a wider interface":     {from: "Put(Cart)", to: "Put(Cart); Get()", want: "shop.Store was"},
		"another constant":      {from: "= 3", to: "= 4", want: "shop.Limit was"},
		"a name with no reason": {exported: "func More() {}", reasons: "shop.More:", want: "shop.More is exported"},
		"a name with a reason":  {exported: "func More() {}", reasons: "# why\nshop.More: the till needs it\n"},
		"a reason with no name": {reasons: "shop.More: the till needs it", want: "shop.More is not new"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			moved := strings.Replace(strings.Replace(released, "shop", "store", 1), test.from, test.to, 1)
			dir := module(t, map[string]string{"shop/shop.go": forwarder + test.exported, "internal/store/store.go": moved, "reasons": test.reasons})
			faults, err := check(filepath.Join(dir, "reasons"), dir, []string{release})
			if got := strings.Join(faults, "\n"); err != nil || (got == "") != (test.want == "") || !strings.Contains(got, test.want) {
				t.Errorf("got %q, %v, want %q", got, err, test.want)
			}
		})
	}
}
