package manifest

import (
	"encoding/json"
	"maps"
	"net/netip"
	"slices"

	"go4.org/netipx"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
	"github.com/holdfast-ipam/holdfast/internal/kube/application"
)

// maxFaultsPerObject limits how many broken rules are reported for one object.
const maxFaultsPerObject = 10

// CheckRules records the faults that a dry run has not found: the user may lack the right to one, the webhook
// may be away, and a dry run does not see the other objects of the files. Pools and networks are judged by the
// webhook's own functions.
func (f *Files) CheckRules(storedPools forecast.PoolsByName, settings forecast.Settings) {
	objects, _ := Accepted[metav1.Object](f)
	for _, o := range objects {
		o.respellAddresses()
		o.checkNameAndLabels()
		o.checkPodCountAndSelector()
	}
	f.checkReservations()
	f.checkPools(storedPools, admission.Rules{NoIPv4: !settings.EnableIPv4, NoIPv6: !settings.EnableIPv6})
	f.checkNetworks(settings.PluginNamespaces)
}

func (o *Object) refuseFields(errs field.ErrorList) {
	for _, err := range errs[:min(len(errs), maxFaultsPerObject)] {
		o.Refuse("%v", err)
	}
}

// Respell returns what the webhook makes of the object's addresses, or the zero value for a kind without any.
func (o *Object) Respell() admission.Respelled {
	switch o.Value.(type) {
	case *v2beta1.SpiderIPPool, *v2beta1.SpiderSubnet, *v2beta1.SpiderReservedIP:
		text, _ := json.Marshal(o.Value) // It was decoded from JSON.
		return admission.Respell(text)
	}
	return admission.Respelled{}
}

// respellAddresses does what the webhook does, for an object that no dry run has shown to it.
func (o *Object) respellAddresses() {
	if r := o.Respell(); r.Object != nil {
		o.refuseFields(r.Errs)
		if err := o.Adopt(r.Object); err != nil {
			o.Refuse("%v", err)
		}
		o.Warnings = append(o.Warnings, slices.DeleteFunc(r.Warnings, func(w string) bool { return slices.Contains(o.Warnings, w) })...)
	}
}

func (o *Object) checkNameAndLabels() {
	written := metav1.ObjectMeta{Name: o.Name, Namespace: o.Namespace, Labels: o.Value.GetLabels(), Annotations: o.Value.GetAnnotations()}
	if prefix := o.Value.GetGenerateName(); o.Name == "" && prefix != "" {
		written.Name = prefix + "0"
	}
	o.refuseFields(apivalidation.ValidateObjectMeta(&written, !o.Kind.ClusterScoped, apivalidation.NameIsDNSSubdomain, field.NewPath("metadata")))
}

// checkPodCountAndSelector checks the fields of a workload on which the count of its pods depends.
func (o *Object) checkPodCountAndSelector() {
	source, ok := podSourceOf(o.Value)
	if !ok {
		return
	}
	if source.Replicas != nil && *source.Replicas < 0 {
		o.Refuse("%s: it is %d: want 0 or more", source.CountField, *source.Replicas)
	}
	if source.FirstOrdinal < 0 {
		o.Refuse("spec.ordinals.start: it is %d: want 0 or more", source.FirstOrdinal)
	}
	if source.Selector == nil {
		return
	}
	switch selector, err := metav1.LabelSelectorAsSelector(source.Selector); {
	case err != nil:
		o.Refuse("spec.selector: %v", err)
	case selector.Empty():
		o.Refuse("spec.selector: it is missing: name labels of the pod template")
	case !selector.Matches(labels.Set(source.Template.Labels)):
		o.Refuse("spec.selector: it does not match spec.template.metadata.labels")
	}
}

func (f *Files) checkReservations() {
	objects, reservations := Accepted[*v2beta1.SpiderReservedIP](f)
	for i, o := range objects {
		if _, err := reservations[i].Spec.Addresses(); err != nil {
			o.Refuse("%v", err)
		}
		stored, _ := o.Stored.(*v2beta1.SpiderReservedIP)
		o.refuseFields(admission.ValidateReservedIP(reservations[i], stored))
	}
}

// parsedPool is a pool with its subnet and addresses. The field addresses is nil for an invalid pool.
type parsedPool struct {
	*v2beta1.SpiderIPPool
	subnet    netip.Prefix
	addresses *netipx.IPSet
}

func parsePool(pool *v2beta1.SpiderIPPool) parsedPool {
	subnet, _ := pool.Spec.Prefix() // The validation of the pool reports both errors.
	addresses, _ := pool.Spec.Addresses()
	return parsedPool{pool, subnet, addresses}
}

// mayConflictWith reports whether two pools share an address, or have different subnets that overlap.
func (p *parsedPool) mayConflictWith(other *parsedPool) bool {
	if p.addresses == nil || other.addresses == nil || !p.subnet.Overlaps(other.subnet) || p.Name == other.Name {
		return false
	}
	return p.subnet != other.subnet || p.addresses.Overlaps(other.addresses)
}

// checkPools validates each pool of the files against the pools that exist after all files are applied. The
// webhook's function parses every pool that it gets, so it gets only the first few that may conflict.
func (f *Files) checkPools(stored forecast.PoolsByName, rules admission.Rules) {
	objects, pools := Accepted[*v2beta1.SpiderIPPool](f)
	after := maps.Clone(stored)
	for _, pool := range pools {
		if was := stored[pool.Name]; was != nil && application.RepeatsExport(pool, was) { // The webhook does the same.
			pool.Spec.IPs, pool.Spec.ExcludeIPs = was.Spec.IPs, was.Spec.ExcludeIPs
		}
		after[pool.Name] = pool
	}
	var all []parsedPool
	for _, name := range slices.Sorted(maps.Keys(after)) {
		if after[name].DeletionTimestamp == nil {
			all = append(all, parsePool(after[name]))
		}
	}
	for i, o := range objects {
		pool := parsePool(pools[i])
		var others []v2beta1.SpiderIPPool
		for n := 0; n < len(all) && len(others) < maxFaultsPerObject; n++ {
			if pool.mayConflictWith(&all[n]) {
				others = append(others, *all[n].SpiderIPPool)
			}
		}
		o.refuseFields(admission.ValidatePool(pools[i], stored[o.Name], others, rules))
	}
}

// checkNetworks validates the SpiderMultusConfigs, of which no two may ask for the same
// NetworkAttachmentDefinition.
func (f *Files) checkNetworks(trustedNamespaces string) {
	render := func(config *v2beta1.SpiderMultusConfig) error {
		if err := multus.CheckNamespaceMayChangeNodes(config, trustedNamespaces); err != nil {
			return err
		}
		_, err := multus.Render(config)
		return err
	}
	firstByDefinition := map[string][]v2beta1.SpiderMultusConfig{}
	objects, configs := Accepted[*v2beta1.SpiderMultusConfig](f)
	for i, o := range objects {
		key := o.Namespace + "/" + configs[i].DefinitionName()
		o.refuseFields(admission.ValidateMultusConfig(configs[i], nil, firstByDefinition[key], nil, render))
		if firstByDefinition[key] == nil {
			firstByDefinition[key] = []v2beta1.SpiderMultusConfig{*configs[i]}
		}
	}
}
