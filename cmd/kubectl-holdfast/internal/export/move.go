package export

import (
	"fmt"
	"io"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"go4.org/netipx"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"sigs.k8s.io/yaml"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/diagnose/view"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
	"github.com/holdfast-ipam/holdfast/internal/kube/ipamclaim"
)

// This file divides the ranges between two clusters, while namespaces move one at a time. The old cluster reserves
// the addresses that have moved, and the new cluster all others. Reservations suit this, because they apply to every
// pool and subnet, also to those of the chart and to later ones.

const (
	// movedLabel marks the old cluster's reservations of the addresses that belong to the new cluster.
	movedLabel = "holdfast.dev/moved"
	// notMovedName begins the names of the new cluster's reservations.
	notMovedName = "not-moved"
	// maxReservedRanges is the limit of a SpiderReservedIP's spec.ips.
	maxReservedRanges = 2048
)

// ranges holds a cluster's addresses by who has them.
type ranges struct {
	// all has the addresses of the pools and subnets.
	all netipx.IPSetBuilder
	// own has those that the exported namespace uses, keeps or has in automatic pools, and others those of the rest.
	own, others netipx.IPSetBuilder
}

// divideRanges needs the records of all namespaces. A record that it cannot decode is an error, because that may be
// the only one of an address in use.
func (o *Objects) divideRanges(namespace string) (*ranges, error) {
	records, unreadable := o.addressRecords()
	if len(unreadable) > 0 {
		return nil, fmt.Errorf("the addresses in use are not all known: correct or delete this record: %s", strings.TrimPrefix(unreadable[0], "left out: "))
	}
	r := &ranges{}
	for _, u := range slices.Concat(o.Pools, o.Subnets) {
		var pool v2beta1.SpiderIPPool // A subnet has its addresses in the same fields.
		if err := runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &pool); err != nil {
			return nil, fmt.Errorf("decode %s %s: %w", u.GetKind(), u.GetName(), err)
		}
		addrs, err := v2beta1.ParseRanges(pool.Spec.IPs)
		if err != nil {
			return nil, fmt.Errorf("correct %s %s: %w", u.GetKind(), u.GetName(), err)
		}
		r.all.AddSet(addrs)
		if subnet, err := pool.Spec.Prefix(); err == nil && pool.Spec.PerNode != nil {
			r.all.AddPrefix(subnet)
		}
		if application.IsAutomatic(&pool) {
			r.of(application.KeyOfPool(&pool).Application.Namespace == namespace).AddSet(addrs)
		}
	}
	all := setOf(&r.all)
	for addr, e := range holder.Find(records, holder.PolicyForPoolStatus(holder.PoolScope{})).Holders() {
		if isOwn := e.Holder.Namespace == namespace; all.Contains(addr) && !(isOwn && e.Unverified) {
			r.of(isOwn).Add(addr)
		}
	}
	return r, nil
}

func (r *ranges) of(isOwn bool) *netipx.IPSetBuilder {
	if isOwn {
		return &r.own
	}
	return &r.others
}

func setOf(b *netipx.IPSetBuilder) *netipx.IPSet {
	set, _ := b.IPSet() // Valid addresses cause no error.
	return set
}

func isMoved(reservation *unstructured.Unstructured) bool {
	return reservation.GetLabels()[movedLabel] == "true"
}

// addReserved adds the addresses of the reservations that are selected.
func (o *Objects) addReserved(to *netipx.IPSetBuilder, selects func(*unstructured.Unstructured) bool) error {
	for _, u := range o.Reservations {
		if !selects(u) {
			continue
		}
		listed, _, _ := unstructured.NestedStringSlice(u.Object, "spec", "ips")
		addrs, err := v2beta1.ParseRanges(listed)
		if err != nil {
			return fmt.Errorf("correct SpiderReservedIP %s: %w", u.GetName(), err)
		}
		to.AddSet(addrs)
	}
	return nil
}

// newReservations returns a SpiderReservedIP for each IP version in a set, with the names NAME-v4 and NAME-v6.
func newReservations(name string, addrs *netipx.IPSet) ([]*unstructured.Unstructured, error) {
	var all []*unstructured.Unstructured
	for _, version := range []struct{ suffix, others string }{{"-v4", "::/0"}, {"-v6", "0.0.0.0/0"}} {
		var ofVersion netipx.IPSetBuilder
		ofVersion.AddSet(addrs)
		ofVersion.RemovePrefix(netip.MustParsePrefix(version.others))
		var ips []any
		for _, text := range v2beta1.FormatRanges(setOf(&ofVersion)) {
			ips = append(ips, text)
		}
		if len(ips) > maxReservedRanges {
			return nil, fmt.Errorf("SpiderReservedIP %s would have %d ranges, and may have %d: move the remaining namespaces at once", name+version.suffix, len(ips), maxReservedRanges)
		}
		if len(ips) > 0 {
			all = append(all, &unstructured.Unstructured{Object: map[string]any{
				"apiVersion": v2beta1.GroupVersion().String(), "kind": "SpiderReservedIP",
				"metadata": map[string]any{"name": name + version.suffix}, "spec": map[string]any{"ips": ips},
			}})
		}
	}
	return all, nil
}

// WriteReservations writes the SpiderReservedIPs that keep this cluster from assigning a namespace's addresses again.
// They keep the addresses that they have already, which the other cluster may use by now. The objects have to be those of
// all namespaces.
func (o *Objects) WriteReservations(out io.Writer, namespace string) error {
	r, err := o.divideRanges(namespace)
	if err != nil {
		return err
	}
	name := "moved-" + namespace
	isEarlier := func(u *unstructured.Unstructured) bool { return u.GetName() == name+"-v4" || u.GetName() == name+"-v6" }
	if err := o.addReserved(&r.own, isEarlier); err != nil {
		return err
	}
	reservations, err := newReservations(name, setOf(&r.own))
	if err != nil {
		return err
	}
	if len(reservations) == 0 {
		return fmt.Errorf("namespace %s has no address to reserve: leave this step out", namespace)
	}
	var text strings.Builder
	for _, u := range reservations {
		u.SetLabels(map[string]string{movedLabel: "true"})
		manifest, err := yaml.Marshal(u.Object)
		if err != nil {
			return err
		}
		text.WriteString("---\n" + string(manifest))
	}
	_, err = io.WriteString(out, text.String())
	return err
}

// LimitToMoved turns the objects of all namespaces into the export of one, for a cluster that may assign only the
// moved addresses. It returns notes about the addresses that stay behind.
func (o *Objects) LimitToMoved(namespace string) (notes []string, err error) {
	r, err := o.divideRanges(namespace)
	if err != nil {
		return nil, err
	}
	var moved netipx.IPSetBuilder
	if err := o.addReserved(&moved, isMoved); err != nil {
		return nil, err
	}
	r.own.RemoveSet(setOf(&moved))
	if left := setOf(&r.own); len(left.Ranges()) > 0 {
		return nil, fmt.Errorf("this cluster may still assign %s of namespace %s: first type kubectl holdfast export -n %[2]s -o reservation | kubectl apply -f -", describeSet(left), namespace)
	}
	// A pod keeps an address that it got before the reservation.
	r.others.Intersect(setOf(&moved))
	if inUse := setOf(&r.others); len(inUse.Ranges()) > 0 {
		moved.RemoveSet(inUse)
		notes = append(notes, fmt.Sprintf("other namespaces of this cluster still have %s, so the new cluster does not get them yet", describeSet(inUse)))
	}
	r.all.RemoveSet(setOf(&moved))
	notMoved, err := newReservations(notMovedName, setOf(&r.all))
	if err != nil {
		return nil, err
	}
	o.Reservations = append(slices.DeleteFunc(o.Reservations, isMoved), notMoved...)
	o.Namespace, o.isLimitedToMoved = namespace, true
	maps.DeleteFunc(o.View.Endpoints, func(_ string, e view.Endpoint) bool { return e.Namespace != namespace })
	o.IPAMClaims = slices.DeleteFunc(o.IPAMClaims, func(c ipamclaim.IPAMClaim) bool { return c.Namespace != namespace })
	o.Pools = slices.DeleteFunc(o.Pools, func(u *unstructured.Unstructured) bool {
		var pool v2beta1.SpiderIPPool
		pool.Labels = u.GetLabels()
		return application.IsAutomatic(&pool) && application.KeyOfPool(&pool).Application.Namespace != namespace
	})
	return notes, nil
}

// describeSet returns the first few ranges of a set.
func describeSet(set *netipx.IPSet) string {
	const shown = 3
	texts := v2beta1.FormatRanges(set)
	if len(texts) > shown {
		texts = append(texts[:shown], "...")
	}
	return strings.Join(texts, ", ")
}

// ownershipWarning says what has to happen before another cluster gets the manifests.
func (o *Objects) ownershipWarning() string {
	const rule = "one range belongs to one cluster, or two pods get the same address: "
	switch {
	case o.isLimitedToMoved:
		return rule + "apply this export only when the pods of namespace " + o.Namespace + " have ended in this cluster"
	case o.Namespace != "":
		return rule + "this export has the pools of all namespaces. If this cluster goes on using them, export with --moved, which --help describes"
	}
	return rule + "before another cluster gets this export, end the pods of this one, and delete its subnets and pools"
}
