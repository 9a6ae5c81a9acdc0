package admission

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/lease"
)

func pool(name, subnet string, ips ...string) *v2beta1.SpiderIPPool {
	return &v2beta1.SpiderIPPool{
		Name: name,
		Spec: v2beta1.IPPoolSpec{Subnet: subnet, IPs: ips},
	}
}

func with(p *v2beta1.SpiderIPPool, change func(*v2beta1.SpiderIPPool)) *v2beta1.SpiderIPPool {
	p = p.DeepCopy()
	change(p)
	return p
}

func deleted(p *v2beta1.SpiderIPPool) {
	p.DeletionTimestamp = &metav1.Time{Time: time.Unix(1, 0)}
}

// expectErrors compares errors with what each must say, in order.
func expectErrors(t *testing.T, got field.ErrorList, want ...string) {
	t.Helper()
	if len(got) != len(want) {
		t.Errorf("%d errors, want %d: %v", len(got), len(want), got)
		return
	}
	for i, err := range got {
		if !strings.Contains(err.Error(), want[i]) {
			t.Errorf("the error is\n%s\nwant\n%s", err, want[i])
		}
	}
}

func others() []v2beta1.SpiderIPPool {
	return []v2beta1.SpiderIPPool{
		*pool("a", "10.6.0.0/16", "10.6.0.10-10.6.0.20"),
		*with(pool("dying", "10.7.0.0/16", "10.7.0.10-10.7.0.20"), deleted),
		*pool("six", "fd00:6::/112", "fd00:6::10-fd00:6::20"),
		*pool("nonsense", "10.6.0.0/16", "10.6.0.20-10.6.0.1"),
		*pool("worse", "network", "10.6.0.1"),
	}
}

func TestPoolIsRefusedForWhatItSharesWithAnother(t *testing.T) {
	for _, test := range []struct {
		name string
		pool *v2beta1.SpiderIPPool
		want []string
	}{
		{"beside", pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.9", "10.6.0.21"), nil},
		{"no addresses", pool("b", "10.6.0.0/16"), nil},
		{"another subnet", pool("b", "10.8.0.0/16", "10.8.0.1"), nil},
		{"one address", pool("b", "10.6.0.0/16", "10.6.0.20-10.6.0.30"), []string{
			`spec.ips: Invalid value: "10.6.0.20": is also in pool "a": take it out of one of the two pools, or exclude it there with excludeIPs`}},
		{"a range", pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.12"), []string{`spec.ips: Invalid value: "10.6.0.10-10.6.0.12": are also in pool "a": take them out`}},
		{"excluded here", with(pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.12"), func(p *v2beta1.SpiderIPPool) {
			p.Spec.ExcludeIPs = []string{"10.6.0.10-10.6.0.12"}
		}), nil},
		{"many ranges", pool("b", "10.6.0.0/16", "10.6.0.10", "10.6.0.12", "10.6.0.14", "10.6.0.16", "10.6.0.18"), []string{
			`"10.6.0.10, 10.6.0.12, 10.6.0.14 and 2 more": are also in pool "a"`}},
		{"one that is being deleted", pool("b", "10.7.0.0/16", "10.7.0.20"), nil},
		{"all of it", pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.99"), []string{
			`"10.6.0.10-10.6.0.20": are also in pool "a": take them out of one of the two pools, or exclude them there with excludeIPs. If this pool is to replace pool a, delete that one first`}},
		{"smaller subnet", pool("b", "10.6.0.0/24", "10.6.0.1"), []string{
			`spec.subnet: Invalid value: "10.6.0.0/24": overlaps subnet 10.6.0.0/16 of pool "a" and 1 more, and is not the same: pools of one network have one subnet, so use 10.6.0.0/16, or a network beside it`}},
		{"larger subnet", pool("b", "10.0.0.0/8", "10.1.0.1"), []string{`kubectl patch spiderippool a nonsense --type`}},
		{"IPv6", pool("b", "fd00:6::/112", "fd00:6::1f-fd00:6::ffff"), []string{`spec.ips: Invalid value: "fd00:6::1f-fd00:6::20": are also in pool "six"`}},
		{"IPv6, all of a /48", pool("b", "fd00:7::/48", "fd00:7::-fd00:7:0:ffff:ffff:ffff:ffff:ffff"), nil},
		{"itself", pool("a", "10.6.0.0/16", "10.6.0.10-10.6.0.20"), nil},
	} {
		t.Run(test.name, func(t *testing.T) { expectErrors(t, ValidatePool(test.pool, nil, others(), Rules{}), test.want...) })
	}
}

func TestPoolIsRefusedForWhatTheSchemaCannotSee(t *testing.T) {
	for _, test := range []struct {
		name  string
		rules Rules
		pool  *v2beta1.SpiderIPPool
		want  string
	}{
		{"IPv6 gateway among ips", Rules{}, with(pool("b", "fd00::/64", "fd00::1-fd00::9"), func(p *v2beta1.SpiderIPPool) { p.Spec.Gateway = "fd00::5" }),
			`spec.gateway: Invalid value: "fd00::5": gateway is among ips`},
		{"IPv6 gateway excluded", Rules{}, with(pool("b", "fd00::/64", "fd00::1-fd00::9"), func(p *v2beta1.SpiderIPPool) {
			p.Spec.Gateway, p.Spec.ExcludeIPs = "fd00::5", []string{"fd00::5"}
		}), ""},
		{"two routes to one network", Rules{}, with(pool("b", "10.8.0.0/16"), func(p *v2beta1.SpiderIPPool) {
			p.Spec.Routes = []v2beta1.Route{{Dst: "10.9.0.0/16", Gw: "10.8.0.1"}, {Dst: "10.9.1.0/16", Gw: "10.8.0.2"}}
		}), `spec.routes[1].dst: Duplicate value: "10.9.1.0/16": another route goes to this network: keep one`},
		{"an impossible label value", Rules{}, with(pool("b", "10.8.0.0/16"), func(p *v2beta1.SpiderIPPool) {
			p.Spec.PodAffinity = &metav1.LabelSelector{MatchLabels: map[string]string{"app": "not a value"}}
		}), `spec.podAffinity: Invalid value: `},
		{"an impossible label key", Rules{}, with(pool("b", "10.8.0.0/16"), func(p *v2beta1.SpiderIPPool) {
			p.Spec.NodeAffinity = &metav1.LabelSelector{MatchExpressions: []metav1.LabelSelectorRequirement{{Key: "a key", Operator: metav1.LabelSelectorOpExists}}}
		}), `spec.nodeAffinity: Invalid value: `},
		{"IPv4 is off", Rules{NoIPv4: true}, pool("b", "10.8.0.0/16"), `spec.ipVersion: Forbidden: IPv4 is switched off in this cluster: set the chart's value ipam.enableIPv4 to true`},
		{"IPv6 is off", Rules{NoIPv6: true}, pool("b", "fd00::/64"), `spec.ipVersion: Forbidden: IPv6 is switched off`},
		{"the other family is off", Rules{NoIPv6: true}, pool("b", "10.8.0.0/16"), ""},
		{"no subnet", Rules{}, pool("b", "10.8.0.0"), `spec.subnet: Invalid value: "10.8.0.0": want a network`},
		{"not in subnet", Rules{}, pool("b", "10.8.0.0/16", "10.9.0.1"), `spec.ips: Invalid value: spec.ips: 10.9.0.1 is not in subnet 10.8.0.0/16`},
	} {
		t.Run(test.name, func(t *testing.T) {
			var want []string
			if test.want != "" {
				want = []string{test.want}
			}
			expectErrors(t, ValidatePool(test.pool, nil, others(), test.rules), want...)
		})
	}
}

// TestPoolThatBreaksARuleCanBeRepaired starts from pools that slipped through.
func TestPoolThatBreaksARuleCanBeRepaired(t *testing.T) {
	overlapping := pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.12")
	inside := pool("b", "10.6.0.0/24", "10.6.0.1-10.6.0.5")
	gateway := with(pool("b", "fd00::/64", "fd00::1-fd00::9"), func(p *v2beta1.SpiderIPPool) { p.Spec.Gateway = "fd00::5" })
	reversed := pool("b", "10.8.0.0/16", "10.8.0.9-10.8.0.1")
	ips := func(ips ...string) func(*v2beta1.SpiderIPPool) {
		return func(p *v2beta1.SpiderIPPool) { p.Spec.IPs = ips }
	}
	for _, test := range []struct {
		name   string
		was    *v2beta1.SpiderIPPool
		change func(*v2beta1.SpiderIPPool)
		rules  Rules
		want   []string
	}{
		{"label", overlapping, func(p *v2beta1.SpiderIPPool) { p.Labels = map[string]string{"a": "b"} }, Rules{}, nil},
		{"disable", overlapping, func(p *v2beta1.SpiderIPPool) { p.Spec.Disable = true }, Rules{}, nil},
		{"shrink the overlap", overlapping, ips("10.6.0.1-10.6.0.11"), Rules{}, nil},
		{"leave the overlap", overlapping, ips("10.6.0.1-10.6.0.9"), Rules{}, nil},
		{"grow beside it", overlapping, ips("10.6.0.1-10.6.0.12", "10.6.0.200"), Rules{}, nil},
		{"grow the overlap", overlapping, ips("10.6.0.1-10.6.0.14"), Rules{}, []string{`spec.ips: Invalid value: "10.6.0.13-10.6.0.14": are also in pool "a"`}},
		{"move the overlap", overlapping, ips("10.6.0.20"), Rules{}, []string{`"10.6.0.20": is also in pool "a"`}},
		{"a subnet that overlaps", inside, ips("10.6.0.1-10.6.0.9"), Rules{}, nil},
		{"a gateway among ips", gateway, func(p *v2beta1.SpiderIPPool) { p.Spec.Disable = true }, Rules{}, nil},
		{"a gateway that leaves them", gateway, func(p *v2beta1.SpiderIPPool) { p.Spec.Gateway = "fd00::ff" }, Rules{}, nil},
		{"another gateway among ips", gateway, func(p *v2beta1.SpiderIPPool) { p.Spec.Gateway = "fd00::6" }, Rules{}, []string{`spec.gateway: Invalid value: "fd00::6"`}},
		{"its family is off", pool("b", "10.8.0.0/16", "10.8.0.1"), ips("10.8.0.2"), Rules{NoIPv4: true}, nil},
		{"a range in order again", reversed, ips("10.8.0.1-10.8.0.9"), Rules{}, nil},
		{"a range still out of order", reversed, func(p *v2beta1.SpiderIPPool) { p.Spec.Disable = true }, Rules{}, nil},
		{"deleted, and then a finalizer less", overlapping, func(p *v2beta1.SpiderIPPool) { deleted(p); p.Finalizers = nil }, Rules{}, nil},
		{"deleted, and then another gateway", with(overlapping, deleted), func(p *v2beta1.SpiderIPPool) { p.Spec.Gateway = "10.6.0.254" }, Rules{}, nil},
		{"deleted, and then shrunk", with(overlapping, deleted), ips("10.6.0.1"), Rules{}, nil},
		{"deleted, and then kept and grown", with(overlapping, deleted), func(p *v2beta1.SpiderIPPool) {
			p.Annotations, p.Spec.IPs = map[string]string{AnnotationKeepPool: "true"}, append(p.Spec.IPs, "10.6.0.200")
		}, Rules{}, nil},
		{"deleted, and then grown", pool("b", "10.6.0.0/16", "10.6.0.1"), func(p *v2beta1.SpiderIPPool) { deleted(p); ips("10.6.0.1-10.6.0.2")(p) }, Rules{}, []string{
			`spec: Forbidden: pool "b" is being deleted and assigns no more addresses: create it again once it is gone`}},
	} {
		t.Run(test.name, func(t *testing.T) {
			expectErrors(t, ValidatePool(with(test.was, test.change), test.was, others(), test.rules), test.want...)
		})
	}
}

func TestPoolWithInvalidLabelsCanBeDisabled(t *testing.T) {
	was := with(pool("b", "10.8.0.0/16"), func(p *v2beta1.SpiderIPPool) {
		p.Spec.PodAffinity = &metav1.LabelSelector{MatchLabels: map[string]string{"a": "no value", "b": "no value", "c": "no value"}}
	})
	is := with(was, func(p *v2beta1.SpiderIPPool) { p.Spec.Disable = true })
	for range 100 { // the labels come in random order
		expectErrors(t, ValidatePool(is, was, nil, Rules{}))
	}
}

func TestDroppedIsWhatPodsCannotHaveAnyMore(t *testing.T) {
	was := pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.9")
	for _, test := range []struct {
		name string
		is   *v2beta1.SpiderIPPool
		want []string
	}{
		{"nothing", was, nil},
		{"more", pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.99"), nil},
		{"out of ips", pool("b", "10.6.0.0/16", "10.6.0.1", "10.6.0.5-10.6.0.9"), []string{"10.6.0.2-10.6.0.4"}},
		{"into excludeIPs", with(was, func(p *v2beta1.SpiderIPPool) { p.Spec.ExcludeIPs = []string{"10.6.0.9"} }), []string{"10.6.0.9"}},
		{"all", pool("b", "10.6.0.0/16"), []string{"10.6.0.1-10.6.0.9"}},
		{"nonsense", pool("b", "10.6.0.0/16", "x"), nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			if diff := cmp.Diff(test.want, v2beta1.FormatRanges(AddressesRemovedFromPool(test.is, was))); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestAddressesInUseAreNamedWithTheirPods(t *testing.T) {
	users := holderByAddress{}
	expectErrors(t, removedAddressInUseErrors(pool("b", "10.6.0.0/16"), users))
	for _, addr := range []string{"10.6.0.9", "10.6.0.10", "10.6.0.11", "10.6.0.12"} {
		users[netip.MustParseAddr(addr)] = holder.Evidence{Holder: lease.Holder{Kind: lease.HolderPodName, Namespace: "default", Name: "web-" + addr[7:]}}
	}
	expectErrors(t, removedAddressInUseErrors(pool("b", "10.6.0.0/16", "10.6.0.1"), users),
		`spec.ips: Forbidden: pool "b" would lose addresses in use: 10.6.0.9 (pod default/web-9), 10.6.0.10 (pod default/web-10), 10.6.0.11 (pod default/web-11) and 1 more: keep them, apply the pool that is to have them first, or delete these pods`)
	expectErrors(t, removedAddressInUseErrors(pool("b", "10.6.0.0/16", "10.6.0.1-10.6.0.99"), users), `spec.excludeIPs: Forbidden: `)
}

func TestReservedIPKeepsItsFamily(t *testing.T) {
	reserved := func(ips ...string) *v2beta1.SpiderReservedIP {
		return &v2beta1.SpiderReservedIP{Name: "r", Spec: v2beta1.ReservedIPSpec{IPs: ips}}
	}
	dying := reserved("10.6.0.2")
	dying.DeletionTimestamp = &metav1.Time{Time: time.Unix(1, 0)}
	expectErrors(t, ValidateReservedIP(reserved("10.6.0.1"), nil))
	expectErrors(t, ValidateReservedIP(reserved("10.6.0.2"), reserved("10.6.0.1")))
	expectErrors(t, ValidateReservedIP(reserved("10.6.0.2"), reserved("nonsense")))
	expectErrors(t, ValidateReservedIP(reserved("fd00::1"), reserved("10.6.0.1")), `spec.ips: Invalid value: "fd00::1": IPv4 cannot be changed to IPv6: create another SpiderReservedIP for IPv6`)
	expectErrors(t, ValidateReservedIP(dying, reserved("10.6.0.1")), `spec: Forbidden: SpiderReservedIP "r" is being deleted`)
	expectErrors(t, ValidateReservedIP(dying, reserved("10.6.0.2")))
	expectErrors(t, ValidateReservedIP(dying, reserved("10.6.0.1-10.6.0.2")))
}

// errRender is what the networks of these tests cannot be rendered for.
var errRender = errors.New("spec.customCNI is not JSON: correct it")

// renderCustom renders what is JSON, in a version that is known.
func renderCustom(smc *v2beta1.SpiderMultusConfig) error {
	if version := smc.Annotations["multus.spidernet.io/cni-version"]; version != "" && version != "1.0.0" {
		return errors.New("annotation multus.spidernet.io/cni-version: CNI version " + version + " is not known: use 1.0.0")
	}
	if name := smc.Annotations[v2beta1.AnnotationDefinitionName]; name == "No_Name" {
		return errors.New("annotation " + v2beta1.AnnotationDefinitionName + ": " + name + " cannot be a name")
	}
	if smc.Spec.CustomCNI == "{nonsense}" {
		return errRender
	}
	return nil
}

func network(name string, annotations map[string]string, customCNI string) *v2beta1.SpiderMultusConfig {
	return &v2beta1.SpiderMultusConfig{
		Namespace: "default", Name: name, UID: "own", Annotations: annotations,
		Spec: v2beta1.MultusConfigSpec{CNIType: v2beta1.CNITypeCustom, CustomCNI: customCNI},
	}
}

func named(cr string) map[string]string {
	return map[string]string{v2beta1.AnnotationDefinitionName: cr}
}

func TestNetworkIsRefusedForItsNameAndWhatCannotBeRendered(t *testing.T) {
	owner := network("owner", nil, "")
	owner.UID = "owner"
	list := []v2beta1.SpiderMultusConfig{*owner, *network("renamed", named("net"), "")}
	controller := true
	owned := &metav1.PartialObjectMetadata{OwnerReferences: []metav1.OwnerReference{{UID: "owner", Controller: &controller}}}
	gone := &metav1.PartialObjectMetadata{OwnerReferences: []metav1.OwnerReference{{UID: "gone", Controller: &controller}}}
	for _, test := range []struct {
		name       string
		is, was    *v2beta1.SpiderMultusConfig
		definition *metav1.PartialObjectMetadata
		want       []string
	}{
		{"fine", network("a", nil, "{}"), nil, nil, nil},
		{"a definition without owner is taken over", network("a", nil, ""), nil, &metav1.PartialObjectMetadata{}, nil},
		{"the owner of the definition is gone", network("a", nil, ""), nil, gone, nil},
		{"the definition is another's", network("a", nil, ""), nil, owned, []string{`metadata.name: Duplicate value: "a": the net-attach-def default/a already exists and is managed by SpiderMultusConfig default/owner. Choose another name`}},
		{"the name will be another's", network("net", nil, ""), nil, nil, []string{`metadata.name: Duplicate value: "net": the net-attach-def default/net already exists and is managed by SpiderMultusConfig default/renamed.`}},
		{"cr-name is another's name", network("a", named("owner"), ""), nil, nil, []string{`metadata.annotations[multus.spidernet.io/cr-name]: Duplicate value: "owner"`}},
		{"cr-name is no name", network("a", named("No_Name"), ""), nil, nil, []string{`metadata.annotations[multus.spidernet.io/cr-name]: Invalid value: "No_Name": a lowercase RFC 1123 subdomain`}},
		{"cr-name is empty", network("a", named(""), ""), nil, nil, []string{`metadata.annotations[multus.spidernet.io/cr-name]: Invalid value: "": a lowercase RFC 1123 subdomain`}},
		{"cr-name becomes empty", network("a", named(""), ""), network("a", nil, ""), nil, []string{`metadata.annotations[multus.spidernet.io/cr-name]: Invalid value: ""`}},
		{"cr-name stays empty", network("a", named(""), "{}"), network("a", named(""), ""), nil, nil},
		{"cr-name is added", network("a", named("b"), ""), network("a", nil, ""), nil, []string{`metadata.annotations[multus.spidernet.io/cr-name]: Forbidden: the NetworkAttachmentDefinition of this SpiderMultusConfig is called "a" and keeps the name`}},
		{"cr-name is changed", network("a", named("c"), ""), network("a", named("b"), ""), nil, []string{`create another SpiderMultusConfig for the name "c"`}},
		{"cr-name is removed", network("a", nil, ""), network("a", named("b"), ""), nil, []string{`is called "b" and keeps the name`}},
		{"cr-name says what holds anyway", network("a", named("a"), ""), network("a", nil, ""), nil, nil},
		{"cr-name that is no name is repaired", network("a", named("b"), ""), network("a", named("No_Name"), ""), nil, nil},
		{"cr-name that is another's is repaired", network("a", named("b"), ""), network("a", named("owner"), ""), nil, nil},
		{"cr-name that is another's stays", network("a", named("owner"), "{}"), network("a", named("owner"), ""), owned, nil},
		{"CNI version", network("a", map[string]string{"multus.spidernet.io/cni-version": "9"}, ""), nil, nil, []string{`metadata.annotations[multus.spidernet.io/cni-version]: Invalid value: "9": CNI version 9 is not known: use 1.0.0`}},
		{"no JSON", network("a", nil, "{nonsense}"), nil, nil, []string{`spec.customCNI: Invalid value: spec.customCNI is not JSON: correct it`}},
		{"no JSON before either", network("a", map[string]string{"a": "b"}, "{nonsense}"), network("a", nil, "{nonsense}"), nil, nil},
		{"no JSON any more", network("a", nil, "{nonsense}"), network("a", nil, "{}"), nil, []string{`spec.customCNI: Invalid value`}},
	} {
		t.Run(test.name, func(t *testing.T) {
			expectErrors(t, ValidateMultusConfig(test.is, test.was, list, test.definition, renderCustom), test.want...)
		})
	}
}

func TestNetworkMayHaveTheNameOfADeletedOne(t *testing.T) {
	going := network("going", named("lan"), "")
	going.DeletionTimestamp = &metav1.Time{Time: time.Unix(1, 0)}
	expectErrors(t, ValidateMultusConfig(network("lan", nil, "{}"), nil, []v2beta1.SpiderMultusConfig{*going}, nil, renderCustom))
}

func TestDefaultsFollowFromTheRest(t *testing.T) {
	p := pool("b", "10.6.0.0/16", "10.6.0.9", "10.6.0.1-10.6.0.5", "10.6.0.3-10.6.0.8")
	p.Spec.ExcludeIPs = []string{"10.6.0.4", "10.6.0.2"}
	p.Labels = map[string]string{"own": "label"}
	other := metav1.OwnerReference{APIVersion: "example.org/v1", Kind: "SpiderSubnet", Name: "its"}
	p.OwnerReferences = []metav1.OwnerReference{{APIVersion: v2beta1.GroupVersion().String(), Kind: "SpiderSubnet", Name: "s"}, other}
	want := []Operation{
		addOperation("/metadata/labels", map[string]string{"own": "label", v2beta1.LabelSubnet: "10-6-0-0-16"}),
		addOperation("/metadata/ownerReferences", []metav1.OwnerReference{other}),
		addOperation("/spec/ipVersion", int64(4)), // and ips and excludeIPs stay as they are written
	}
	if diff := cmp.Diff(want, PoolDefaultsPatch(p)); diff != "" {
		t.Error(diff)
	}
	deleted(p)
	if got := PoolDefaultsPatch(p); got != nil {
		t.Errorf("a pool on its way out gets %v", got)
	}
	six := int64(6)
	complete := pool("b", "fd00:6::/112", "fd00:6::2-fd00:6::9")
	complete.Spec.IPVersion = &six
	complete.Labels = map[string]string{v2beta1.LabelSubnet: "fd00-6---112"}
	if got := PoolDefaultsPatch(complete); got != nil {
		t.Errorf("a pool that has everything gets %v", got)
	}
	reserved := &v2beta1.SpiderReservedIP{Spec: v2beta1.ReservedIPSpec{IPs: []string{"fd00::2", "fd00::1"}}}
	if diff := cmp.Diff([]Operation{addOperation("/spec/ipVersion", int64(6))}, ReservedIPDefaultsPatch(reserved)); diff != "" {
		t.Error(diff)
	}
	nonsense := pool("b", "x", "10.6.0.2", "10.6.0.x")
	if got := PoolDefaultsPatch(nonsense); got != nil {
		t.Errorf("an invalid pool gets %v", got)
	}
}
