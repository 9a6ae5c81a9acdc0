package takeover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	apijson "k8s.io/apimachinery/pkg/util/json"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/controller/multus"
)

// This file finds what the stored objects have and Holdfast has not. It knows no version of Spiderpool, apart from the
// marks of its cloud providers.

// changesNothing ends the message of each finding that stops [PrepareSwitchToHoldfast].
const changesNothing = ". Until then, holdfast takeover changes nothing"

// cloudProviderKey is an annotation and a label of pools whose addresses a cloud provider supplies.
const cloudProviderKey = "ipam.spidernet.io/iaas-provider"

// storedMismatch is a part of a stored object that Holdfast's schema does not know.
type storedMismatch struct {
	mismatch
	// definition is the name of the object's CRD, and object its name in a [Finding].
	definition, kind, object string
}

// isLoss reports whether Holdfast's CRD would prune a value that somebody has chosen.
func (m storedMismatch) isLoss() bool { return m.allowed == nil && !m.isDefault }

func describeObject(kind string, o metav1.Object) string {
	return kind + " " + strings.TrimPrefix(o.GetNamespace()+"/"+o.GetName(), "/")
}

// readDefinition notes how an installed CRD of Spiderpool's or Holdfast's group relates to those that Holdfast ships.
func (r *clusterReader) readDefinition(ctx context.Context, d *crd) {
	c, object := r.cluster, "CustomResourceDefinition "+d.Name
	installed, err := convert[definitionSpec](d.Spec)
	if err != nil {
		c.Unread = append(c.Unread, fmt.Sprintf("decode %s: %v", object, err))
		return
	}
	shipped, ok := c.shipped[d.Name]
	if !ok { // Holdfast does not have this kind.
		if i := slices.IndexFunc(installed.Versions, func(v definitionVersion) bool { return v.Served }); i >= 0 {
			forEachObject(ctx, r, newGVR(installed.Group, installed.Versions[i].Name, installed.Names.Plural), func(o *metav1.PartialObjectMetadata) {
				c.ofUnknownKinds = append(c.ofUnknownKinds, describeObject(installed.Names.Kind, o))
			})
		}
		return
	}
	name := shipped.version.Name
	served := slices.IndexFunc(installed.Versions, func(v definitionVersion) bool { return v.Served && v.Name == name })
	if served >= 0 {
		r.installedSchemas[d.Name] = installed.Versions[served].Schema.Root
	}
	others := slices.DeleteFunc(slices.Clone(d.Status.StoredVersions), func(stored string) bool { return stored == name })
	switch {
	case served < 0:
		c.otherVersions.addf(FindingUnsupported, object, "spec.versions",
			"it does not serve %s, the only version that Holdfast reads: install a Spiderpool that stores its objects in that version%s", name, changesNothing)
	case len(others) > 0:
		c.otherVersions.addf(FindingUnsupported, object, "status.storedVersions",
			"objects may be stored as %s, and Holdfast reads only %s: migrate them to that storage version, and remove the others from this list%s",
			strings.Join(others, " and "), name, changesNothing)
	}
}

// compareWithSchema notes the parts of an object that Holdfast's schema does not know. It ignores other projects' kinds.
func (r *clusterReader) compareWithSchema(resource schema.GroupVersionResource, o *unstructured.Unstructured) {
	name := resource.GroupResource().String()
	shipped, ok := r.cluster.shipped[name]
	if !ok {
		return
	}
	installed, next := r.installedSchemas[name], shipped.version.Schema.Root
	for _, m := range findMismatches(o.Object, installed, next) {
		// For a moment after a CRD is replaced, the API server still answers by the earlier schema.
		if isPrunedAlready := m.allowed == nil && reflect.DeepEqual(installed, next); !isPrunedAlready {
			r.cluster.mismatches = append(r.cluster.mismatches, storedMismatch{m, name, o.GetKind(), describeObject(o.GetKind(), o)})
		}
	}
}

// CheckReplacement returns an error if the stored objects of an installed CRD would lose a field by Holdfast's CRD of
// the same name. definition is the installed one as JSON. No object is kept in memory.
func CheckReplacement(ctx context.Context, config *rest.Config, definition []byte) error {
	r, err := newClusterReader(config)
	if err != nil {
		return err
	}
	var installed crd
	// This package decodes numbers into the same Go types as the dynamic client does.
	if err := apijson.Unmarshal(definition, &installed); err != nil {
		return err
	}
	r.readDefinition(ctx, &installed)
	c, shipped := r.cluster, r.cluster.shipped[installed.Name]
	if !reflect.DeepEqual(r.installedSchemas[installed.Name], shipped.version.Schema.Root) {
		forEachObject(ctx, r, schema.ParseGroupResource(installed.Name).WithVersion(shipped.version.Name), func(*metav1.PartialObjectMetadata) {
			c.mismatches = slices.DeleteFunc(c.mismatches, func(m storedMismatch) bool { return !m.isLoss() })
			c.mismatches = c.mismatches[:min(1, len(c.mismatches))]
		})
	}
	const advice = "No CRD was changed. Run helm uninstall, then kubectl holdfast takeover, which names all that would be lost"
	switch {
	case len(c.Unread) > 0:
		return errors.New(c.Unread[0])
	case len(c.otherVersions) > 0:
		return fmt.Errorf("%s has another API version than Holdfast's. %s", c.otherVersions[0].Object, advice)
	case len(c.mismatches) > 0:
		return fmt.Errorf("%s would lose its field %s. %s", c.mismatches[0].object, c.mismatches[0].path, advice)
	}
	return nil
}

// reviewLosses reports all that is stored and that Holdfast lacks.
func reviewLosses(c *ClusterSnapshot, found *findings) {
	*found = append(*found, c.otherVersions...)
	reviewCloudProviders(c, found)
	for _, m := range c.mismatches {
		switch {
		case m.isLoss() && c.DropsUnknownFields:
			found.addf(FindingNeedsAction, m.object, m.path,
				"Holdfast has no such field, so its value %s would be lost. With --drop-unknown-fields, holdfast takeover drops it", describeValue(m.value))
		case m.isLoss():
			found.addf(FindingNeedsAction, m.object, m.path,
				"Holdfast has no such field, so its value %s would be lost: remove it, or run holdfast takeover --drop-unknown-fields%s", describeValue(m.value), changesNothing)
		case m.allowed != nil && m.path != "spec.cniType": // reviewNetworks reports an unknown type.
			found.addf(FindingUnsupported, m.object, m.path, "Holdfast does not know the value %s: use one of %s", describeValue(m.value), describeValue(m.allowed))
		}
	}
	for _, object := range c.ofUnknownKinds {
		found.add(FindingUnsupported, object, "", "Holdfast has no such kind: the object stays, and has no effect. Delete it if no pod depends on it")
	}
	reviewPrunedDefaults(c, found)
	reviewLogOptions(c, found)
}

// reviewPrunedDefaults has one finding for each unknown field of a kind that only has its default. Such a field
// cannot be removed, and returns with Spiderpool's CRD.
func reviewPrunedDefaults(c *ClusterSnapshot, found *findings) {
	index := regexp.MustCompile(`\[\d+\]`)
	for _, m := range c.mismatches {
		if !m.isDefault {
			continue
		}
		f := Finding{FindingWorksDifferently, m.kind + "s", index.ReplaceAllString(m.path, "[*]"), fmt.Sprintf(
			"Holdfast has no such field, and drops it where it has Spiderpool's default, %s", describeValue(m.value))}
		if !slices.Contains(*found, f) {
			*found = append(*found, f)
		}
	}
}

// describeValue returns a value as JSON, without its end if it is long.
func describeValue(value any) string {
	const longest = 120
	text, _ := json.Marshal(value) // The value was decoded from JSON.
	if letters := []rune(string(text)); len(letters) > longest {
		return string(letters[:longest]) + "..."
	}
	return string(text)
}

// reviewCloudProviders reports each pool and network whose interfaces a cloud provider creates. Holdfast
// would assign addresses that the cloud does not route.
func reviewCloudProviders(c *ClusterSnapshot, found *findings) {
	for _, p := range c.Pools {
		marks := map[string]map[string]string{"annotations": p.Annotations, "labels": p.Labels}
		for _, where := range slices.Sorted(maps.Keys(marks)) {
			if provider, ok := marks[where][cloudProviderKey]; ok {
				found.addf(FindingUnsupported, describeObject("SpiderIPPool", p), "metadata."+where+"["+cloudProviderKey+"]",
					"the cloud provider %s supplies its addresses, and Holdfast works with no cloud provider: move its pods to another pool, and delete it%s", cmp.Or(provider, `""`), changesNothing)
				break
			}
		}
	}
	for _, n := range c.Networks {
		if n.Spec.CNIType == multus.CNITypeOfClouds {
			found.add(FindingUnsupported, describeObject("SpiderMultusConfig", n), "spec.cniType",
				n.Spec.CNIType+" needs a cloud provider, and Holdfast works with none: move its pods to another network, and delete it"+changesNothing)
		}
	}
}

// reviewLogOptions reports each logOptions, which Holdfast stores and ignores.
func reviewLogOptions(c *ClusterSnapshot, found *findings) {
	add := func(object, path string, options *v2beta1.LogOptions) {
		if options != nil {
			found.add(FindingWorksDifferently, object, path, "it stays, and has no effect: Holdfast's plugins write no log files, and their errors are in the pod's events")
		}
	}
	for _, coordinator := range c.Coordinators {
		add("SpiderCoordinator "+coordinator.Name, "spec.logOptions", coordinator.Spec.LogOptions)
	}
	for _, n := range c.Networks {
		if n.Spec.IPAM != nil {
			add(describeObject("SpiderMultusConfig", n), "spec.ipam.logOptions", n.Spec.IPAM.LogOptions)
		}
		if n.Spec.Coordinator != nil {
			add(describeObject("SpiderMultusConfig", n), "spec.coordinator.logOptions", n.Spec.Coordinator.LogOptions)
		}
	}
}

// wouldLoseSomething reports whether Holdfast's CRDs must not replace the installed ones yet.
func (c *ClusterSnapshot) wouldLoseSomething() bool {
	losesFields := !c.DropsUnknownFields && slices.ContainsFunc(c.mismatches, storedMismatch.isLoss)
	return losesFields || len(c.otherVersions) > 0 || len(collect(c, reviewCloudProviders)) > 0
}

// describeIntact says how many objects of a kind neither lose a field nor were found unsupported, as "all 4" or "3 of 4".
func describeIntact(c *ClusterSnapshot, kind string, total int, found findings) string {
	harmed := map[string]bool{}
	for _, m := range c.mismatches {
		if m.kind == kind && !m.isDefault {
			harmed[m.object] = true
		}
	}
	for _, f := range found {
		if f.Result == FindingUnsupported && strings.HasPrefix(f.Object, kind+" ") {
			harmed[f.Object] = true
		}
	}
	if len(harmed) == 0 {
		return fmt.Sprintf("all %d", total)
	}
	return fmt.Sprintf("%d of %d", total-len(harmed), total)
}
