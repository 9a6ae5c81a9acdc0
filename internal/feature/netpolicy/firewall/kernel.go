package firewall

import (
	"errors"
	"fmt"
	"iter"
	"net/netip"
	"os"
	"reflect"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/mdlayher/netlink"
	"go4.org/netipx"
	"golang.org/x/sys/unix"
)

const (
	// TableName is the name of the table, of the family inet, on the node and in each isolated pod.
	TableName = "holdfast-policies"
	// socketBytes is the room for one transaction and its acknowledgements. The kernel allocates only what is used.
	socketBytes = 256 << 20
	// elementsPerMessage is even, so that both ends of a range are in one message, and fits the 64 KiB of an attribute.
	elementsPerMessage = 512
)

// kernel is a connection to the nftables of one network namespace.
type kernel struct {
	*nftables.Conn
	table *nftables.Table
}

// inNamespace calls do with a connection to the network namespace at a path.
func inNamespace(path string, do func(*kernel) error) error {
	namespace, err := os.Open(path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	conn, err := nftables.New(nftables.WithNetNSFd(int(namespace.Fd())), nftables.AsLasting(), nftables.WithSockOptions(func(c *netlink.Conn) error {
		return errors.Join(c.SetReadBuffer(socketBytes), c.SetWriteBuffer(socketBytes))
	}))
	if err != nil {
		return fmt.Errorf("connect to nftables: %w", err)
	}
	defer conn.CloseLasting()
	return do(&kernel{Conn: conn, table: &nftables.Table{Name: TableName, Family: nftables.TableFamilyINet}})
}

// isIntact reports whether the hooks of a table have all their rules. A flush of the ruleset or the table takes those.
func (k *kernel) isIntact(t table) bool {
	for name, c := range t.chains {
		if c.hook == nil {
			continue
		}
		if found, err := k.GetRules(k.table, &nftables.Chain{Name: name}); err != nil || len(found) != len(c.rules) {
			return false
		}
	}
	return true
}

// replace makes the kernel have a table in place of whatever it has, in one transaction.
func (k *kernel) replace(t table) error {
	if _, err := k.ListTableOfFamily(TableName, k.table.Family); err == nil {
		k.DelTable(k.table)
	} else if len(t.chains) == 0 && (errors.Is(err, unix.ENOENT) || errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EINVAL)) {
		return nil
	}
	if len(t.chains) > 0 {
		k.AddTable(k.table)
	}
	return k.update(table{}, t)
}

// update changes a table in one transaction. Unchanged chains and elements cost nothing.
func (k *kernel) update(was, is table) error {
	var errs []error
	var filled []string
	for name, c := range is.chains {
		if old := was.chains[name]; old == nil {
			k.AddChain(k.chain(name, c))
		} else if reflect.DeepEqual(old, c) {
			continue
		} else {
			k.FlushChain(k.chain(name, c))
		}
		filled = append(filled, name)
	}
	for name, s := range is.sets {
		described, old := k.set(name, s), was.sets[name]
		if old == nil {
			old, errs = &set{family: s.family, kind: s.kind}, append(errs, k.AddSet(described, nil))
		}
		for elements := range slices.Chunk(old.elementsWithout(s), elementsPerMessage) {
			errs = append(errs, k.SetDeleteElements(described, elements))
		}
		for elements := range slices.Chunk(s.elementsWithout(old), elementsPerMessage) {
			errs = append(errs, k.SetAddElements(described, elements))
		}
	}
	for _, name := range filled {
		for _, rule := range is.chains[name].rules {
			k.AddRule(&nftables.Rule{Table: k.table, Chain: &nftables.Chain{Name: name}, Exprs: rule})
		}
	}
	k.removeUnused(was, is)
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return k.Flush()
}

// removeUnused queues the removal of chains and sets. They refer to each other, so the rules go first, and the chains last.
func (k *kernel) removeUnused(was, is table) {
	var unused []*nftables.Chain
	for name, c := range was.chains {
		if is.chains[name] == nil {
			unused = append(unused, k.chain(name, c))
			k.FlushChain(k.chain(name, c))
		}
	}
	for name, s := range was.sets {
		if is.sets[name] == nil {
			k.DelSet(k.set(name, s))
		}
	}
	for _, c := range unused {
		k.DelChain(c)
	}
}

func (k *kernel) chain(name string, c *chain) *nftables.Chain {
	if c.hook == nil {
		return &nftables.Chain{Table: k.table, Name: name}
	}
	return &nftables.Chain{Table: k.table, Name: name, Type: nftables.ChainTypeFilter, Hooknum: c.hook, Priority: &c.priority}
}

func (k *kernel) set(name string, s *set) *nftables.Set {
	described := &nftables.Set{Table: k.table, Name: name, KeyType: s.family.keyType, Interval: s.kind == ofRanges}
	switch s.kind {
	case ofPorts:
		described.KeyType = nftables.MustConcatSetType(s.family.keyType, nftables.TypeInetService)
	case ofPairs:
		described.KeyType = nftables.MustConcatSetType(s.family.keyType, s.family.keyType)
	case ofChains:
		described.IsMap, described.DataType = true, nftables.TypeVerdict
	}
	return described
}

// elementsWithout returns the elements of a set that another one lacks.
func (s *set) elementsWithout(other *set) (elements []nftables.SetElement) {
	for l, ranges := range s.members {
		ranges = subtract(ranges, other.members[l])
		if s.kind == ofRanges {
			for _, r := range ranges {
				elements = append(elements, nftables.SetElement{Key: r.From().AsSlice()})
				if end := r.To().Next(); end.IsValid() {
					elements = append(elements, nftables.SetElement{Key: end.AsSlice(), IntervalEnd: true})
				}
			}
			continue
		}
		for addr := range addrsOf(ranges) {
			e := nftables.SetElement{Key: addr.AsSlice()}
			switch s.kind {
			case ofPorts:
				e.Key = append(e.Key, byte(l.port>>8), byte(l.port), 0, 0)
			case ofPairs:
				e.Key = append(e.Key, e.Key...)
			case ofChains:
				e.VerdictData = &expr.Verdict{Kind: expr.VerdictGoto, Chain: l.chain}
			}
			elements = append(elements, e)
		}
	}
	return elements
}

func subtract(ranges, without []netipx.IPRange) []netipx.IPRange {
	// A change usually leaves both ends of a long list as they are.
	for len(ranges) > 0 && len(without) > 0 && ranges[0] == without[0] {
		ranges, without = ranges[1:], without[1:]
	}
	for len(ranges) > 0 && len(without) > 0 && ranges[len(ranges)-1] == without[len(without)-1] {
		ranges, without = ranges[:len(ranges)-1], without[:len(without)-1]
	}
	if len(ranges) == 0 || len(without) == 0 {
		return ranges
	}
	var b netipx.IPSetBuilder
	for _, r := range ranges {
		b.AddRange(r)
	}
	for _, r := range without {
		b.RemoveRange(r)
	}
	rest, _ := b.IPSet() // All ranges are valid.
	return rest.Ranges()
}

func addrsOf(ranges []netipx.IPRange) iter.Seq[netip.Addr] {
	return func(yield func(netip.Addr) bool) {
		for _, r := range ranges {
			for addr := r.From(); r.Contains(addr); addr = addr.Next() {
				if !yield(addr) {
					return
				}
			}
		}
	}
}
