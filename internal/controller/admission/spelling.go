package admission

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"go4.org/netipx"
	admissionv1 "k8s.io/api/admission/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/ipam/spelling"
)

const (
	// maxSpellingWarnings limits the values of one object whose stored form is shown.
	maxSpellingWarnings = 10
	// maxRanges and maxRoutes are the schema's limits. A longer list is left for the schema to refuse.
	maxRanges, maxRoutes = 2048, 256
)

// Respelled is a pool, a subnet or a reservation with its addresses in the form that the schema takes.
type Respelled struct {
	// Object is the object in JSON.
	Object []byte
	// Warnings show the stored form of each value that was rewritten. Errs has the values without exactly one meaning.
	Warnings []string
	Errs     field.ErrorList

	spec map[string]any
}

// Respell rewrites the addresses of an object in JSON. A value that the schema takes stays as it is, so that a GitOps
// tool sees no difference. A value of the wrong type is left to the other checks.
func Respell(raw []byte) Respelled {
	r := Respelled{Object: raw}
	var object map[string]any
	if bounded.Untyped(raw, &object) != nil {
		return r
	}
	r.spec, _ = object["spec"].(map[string]any)
	at := field.NewPath("spec")
	subnet := r.respellNetwork(r.spec, "subnet", at)
	routers := []netip.Addr{r.respellRouter(r.spec, "gateway", at, subnet)}
	routes, _ := r.spec["routes"].([]any)
	for i := range min(len(routes), maxRoutes) {
		route, _ := routes[i].(map[string]any)
		dst, _ := route["dst"].(string)
		if _, err := netip.ParsePrefix(dst); err != nil { // The schema takes any address of the network here.
			r.respellNetwork(route, "dst", at.Child("routes").Index(i))
		}
		routers = append(routers, r.respellRouter(route, "gw", at.Child("routes").Index(i), subnet))
	}
	whole := v2beta1.IPPoolSpec{Subnet: subnet.String(), IPs: v2beta1.Ranges{netipx.RangeOfPrefix(subnet).String()}}
	for _, u := range whole.Unusable() {
		routers = append(routers, u.Addr)
	}
	r.respellRanges("ips", routers)
	r.respellRanges("excludeIPs", nil)
	r.Warnings = bounded.First(r.Warnings, maxSpellingWarnings, "%d more values are stored in another form: kubectl get -o yaml shows them")
	if len(r.Warnings) > 0 {
		r.Object, _ = json.Marshal(object) // It was decoded from JSON.
	}
	return r
}

// respellRequest respells the object of a request that changes the addresses of a pool, a subnet or a reservation.
// Any other write, such as that of a finalizer, leaves a spec from a laxer schema alone.
func respellRequest(q *admissionv1.AdmissionRequest, object []byte) Respelled {
	var is, was struct{ Spec map[string]any }
	hasAddresses := slices.Contains([]string{"spiderippools", "spidersubnets", "spiderreservedips"}, q.Resource.Resource)
	if !hasAddresses || errors.Join(bounded.Object(object, bounded.ReviewedValues, &is), bounded.Object(q.OldObject.Raw, bounded.ReviewedValues, &was)) == nil && reflect.DeepEqual(is, was) {
		return Respelled{Object: object}
	}
	r := Respell(object)
	if len(r.Errs) > 0 {
		r.Errs = withoutErrorsOf(Respell(q.OldObject.Raw).Errs, r.Errs)
	}
	return r
}

// patch returns the JSON Patch that stores the rewritten values.
func (r *Respelled) patch() []Operation {
	if len(r.Warnings) == 0 {
		return nil
	}
	return []Operation{addOperation("/spec", r.spec)}
}

// record notes the error of a typed value, or its stored form if that differs. It reports whether the value is valid.
func (r *Respelled) record(at *field.Path, typed string, err error, stored ...string) bool {
	if err != nil {
		r.Errs = append(r.Errs, field.Invalid(at, typed, err.Error()))
	} else if form := strings.Join(stored, ", "); len(stored) > 1 || form != typed {
		if len(stored) > 1 {
			form = "[" + form + "]"
		}
		r.Warnings = append(r.Warnings, fmt.Sprintf("%s: %q is stored as %s: write that in Git, or a GitOps tool sees a difference", at, typed, form))
	}
	return err == nil
}

func (r *Respelled) respellNetwork(fields map[string]any, key string, parent *field.Path) netip.Prefix {
	typed, _ := fields[key].(string)
	network, err := spelling.Network(typed)
	if typed != "" && r.record(parent.Child(key), typed, err, network.String()) {
		fields[key] = network.String()
	}
	return network
}

func (r *Respelled) respellRouter(fields map[string]any, key string, parent *field.Path, subnet netip.Prefix) netip.Addr {
	typed, _ := fields[key].(string)
	addr, bits, err := spelling.Address(typed)
	if _, strict := netip.ParseAddr(typed); typed == "" || err == nil && strict == nil {
		return addr
	}
	if err == nil && subnet.IsValid() && !addr.IsLinkLocalUnicast() && !slices.Contains([]int{-1, subnet.Bits(), addr.BitLen()}, bits) {
		err = fmt.Errorf("its prefix length is not that of subnet %s: leave it out, or correct subnet", subnet)
	}
	if r.record(parent.Child(key), typed, err, addr.String()) {
		fields[key] = addr.String()
	}
	return addr
}

// respellRanges rewrites a list of ranges. A network in it stands for its addresses without those of notForPods.
func (r *Respelled) respellRanges(key string, notForPods []netip.Addr) {
	items, _ := r.spec[key].([]any)
	count := len(items)
	for _, item := range items {
		typed, _ := item.(string)
		count += strings.Count(typed, ",")
	}
	if count == 0 || count > maxRanges {
		return
	}
	var stored []any
	for i, item := range items {
		typed, _ := item.(string)
		if _, err := v2beta1.ParseRanges([]string{typed}); typed == "" || err == nil {
			stored = append(stored, item)
			continue
		}
		ranges, err := rangesOfItem(typed, notForPods)
		if !r.record(field.NewPath("spec", key).Index(i), typed, err, ranges...) {
			ranges = []string{typed}
		}
		for _, text := range ranges {
			stored = append(stored, text)
		}
	}
	r.spec[key] = stored
}

// rangesOfItem returns the stored form of an item, which may have several parts with commas between them.
func rangesOfItem(typed string, notForPods []netip.Addr) (ranges []string, err error) {
	for part := range strings.SplitSeq(strings.TrimRight(typed, ", "), ",") {
		all, isNetwork, err := spelling.Range(part)
		if err != nil {
			return nil, err
		}
		var b netipx.IPSetBuilder
		b.AddRange(all)
		for _, addr := range notForPods {
			if isNetwork && addr.IsValid() {
				b.Remove(addr)
			}
		}
		set, _ := b.IPSet() // Valid addresses cause no error.
		if len(set.Ranges()) == 0 {
			return nil, errors.New("it has no address that a pod may get")
		}
		ranges = append(ranges, v2beta1.FormatRanges(set)...)
	}
	return ranges, nil
}

func withoutErrorsOf(stored, errs field.ErrorList) field.ErrorList {
	return slices.DeleteFunc(errs, func(err *field.Error) bool {
		return slices.ContainsFunc(stored, func(old *field.Error) bool { return old.Error() == err.Error() })
	})
}
