// Package spelling reads addresses, ranges and networks as people type them. It accepts a text that has one meaning.
// Its errors say what is wrong with any other, as a clause that follows the quoted text.
package spelling

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"unicode"

	"go4.org/netipx"
)

// These errors are about a text that resembles nothing.
var (
	ErrNoAddress = errors.New("want an address like 10.6.168.101")
	errNoRange   = errors.New("want an address like 10.6.168.101, a range like 10.6.168.101-10.6.168.110, or a network like 10.6.168.0/24")
	errNoNetwork = errors.New("want a network like 10.6.0.0/16 or fd00:6::/112")
)

// Address reads an address, which may have a prefix length or a netmask. bits is -1 without one.
func Address(text string) (addr netip.Addr, bits int, err error) {
	text, length, hasLength := strings.Cut(text, "/")
	if addr, err = plainAddress(text); err != nil || !hasLength {
		return addr, -1, err
	}
	length = strings.TrimSpace(length)
	if mask, err := netip.ParseAddr(length); err == nil && mask.Is4() && addr.Is4() {
		if ones, size := net.IPMask(mask.AsSlice()).Size(); size > 0 {
			return addr, ones, nil
		}
		return addr, -1, fmt.Errorf("%s is no netmask: want a prefix length like /24", mask)
	}
	prefix, err := netip.ParsePrefix(addr.String() + "/" + length)
	if err != nil {
		return addr, -1, explain(length, fmt.Errorf("want a prefix length from 0 to %d after the slash", addr.BitLen()))
	}
	return addr, prefix.Bits(), nil
}

// Network reads a network. An address inside of it does not stand for it, because its prefix length may be the mistake.
func Network(text string) (netip.Prefix, error) {
	addr, bits, err := Address(text)
	switch prefix := netip.PrefixFrom(addr, bits); {
	case errors.Is(err, ErrNoAddress), err == nil && bits < 0:
		return netip.Prefix{}, errNoNetwork
	case err != nil:
		return netip.Prefix{}, err
	case prefix != prefix.Masked():
		return netip.Prefix{}, fmt.Errorf("it is an address inside a network: write %s if you mean that network", prefix.Masked())
	default:
		return prefix, nil
	}
}

// Range reads an address, a network, or two addresses with a dash between them. The second may be only its last
// number, which is hexadecimal in IPv6.
func Range(text string) (r netipx.IPRange, isNetwork bool, err error) {
	first, last, hasDash := strings.Cut(text, "-")
	from, bits, err := Address(first)
	switch prefix := netip.PrefixFrom(from, bits); {
	case errors.Is(err, ErrNoAddress):
		return r, false, explain(text, errNoRange)
	case err != nil:
		return r, false, err
	case hasDash && strings.Contains(text, "/"):
		return r, false, errors.New("a range has no prefix length: leave it out")
	case bits >= 0 && prefix != prefix.Masked():
		return r, false, fmt.Errorf("it may mean one address or a network: write %s or %s", from, prefix.Masked())
	case bits >= 0:
		return netipx.RangeOfPrefix(prefix), !prefix.IsSingleIP(), nil
	case !hasDash:
		return netipx.IPRangeFrom(from, from), false, nil
	}
	if last = strings.TrimSpace(last); last != "" && !strings.ContainsAny(last, ".:") {
		whole := from.StringExpanded()
		last = whole[:strings.LastIndexAny(whole, ".:")+1] + last
	}
	to, err := plainAddress(last)
	switch {
	case errors.Is(err, ErrNoAddress):
		return r, false, errNoRange
	case err != nil:
		return r, false, err
	case from.Is4() != to.Is4():
		return r, false, errors.New("the two ends of the range must both be IPv4 or both be IPv6")
	case to.Less(from):
		return r, false, errors.New("the range ends before it starts: write the lower address first")
	}
	return netipx.IPRangeFrom(from, to), false, nil
}

func plainAddress(text string) (netip.Addr, error) {
	text = strings.TrimSpace(text)
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") && strings.Contains(text, ":") {
		text = text[1 : len(text)-1]
	}
	switch addr, err := netip.ParseAddr(text); {
	case err != nil:
		return netip.Addr{}, explain(text, ErrNoAddress)
	case addr.Zone() != "":
		return netip.Addr{}, errors.New("an address has no zone here: leave out the percent sign and what follows it")
	case addr.Is4In6():
		return netip.Addr{}, fmt.Errorf("it may mean IPv4 or IPv6: write %s for IPv4", addr.Unmap())
	default:
		return addr, nil
	}
}

// explain returns the reason why a text is invalid if that is hard to see, and otherwise the given one.
func explain(text string, otherwise error) error {
	if err := CheckCharacters(text); err != nil {
		return err
	}
	isDotted := strings.Count(text, ".") == 3 && strings.Trim(text, "0123456789.") == ""
	for number := range strings.SplitSeq(text, ".") {
		if isDotted && len(number) > 1 && number[0] == '0' {
			return errors.New("it has leading zeros, which some programs read as octal: leave them out")
		}
	}
	return otherwise
}

// CheckCharacters returns an error that names the first character of a text which a word processor may have put there.
func CheckCharacters(text string) error {
	for _, c := range text {
		switch {
		case c <= unicode.MaxASCII, unicode.IsSpace(c):
		case c == '–':
			return errors.New("it has an en dash (–): type a hyphen (-) between the ends of a range")
		case unicode.Is(unicode.Dash, c):
			return fmt.Errorf("it has the typographic dash %#U: type a hyphen (-) between the ends of a range", c)
		case unicode.Is(unicode.Quotation_Mark, c):
			return fmt.Errorf(`it has typographic quotes (%c): type straight ones (")`, c)
		default:
			return fmt.Errorf("it has the character %#U: type the text again without it", c)
		}
	}
	return nil
}
