package takeover

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds"
	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/holder"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
)

const (
	// mostRecords is how many addresses of one pool Spiderpool assigns by default.
	mostRecords = 5000
	// longestRecord is the length of status.allocatedIPs in bytes that an API server surely
	// stores: etcd refuses objects above one and a half MiB, in which each quote takes two bytes.
	longestRecord = 1200 << 10
)

// ReviewBack returns the consequences of replacing Holdfast by Spiderpool.
func ReviewBack(c *Cluster) []Finding {
	var found []Finding
	for _, r := range c.Holdfast {
		found = append(found, Finding{Needed, "release " + r.Namespace + "/" + r.Name, "", fmt.Sprintf(
			"two IPAMs must not assign addresses of one pool: run helm uninstall %s -n %s before you install Spiderpool. Running pods notice nothing, and new ones wait", r.Name, r.Namespace)})
	}
	for _, r := range c.Spiderpool {
		found = append(found, Finding{Differs, "release " + r.Namespace + "/" + r.Name, "", "Spiderpool is installed and keeps its records itself: holdfast takeover --back changes nothing any more"})
	}
	return slices.Concat(found, reviewRecords(c), reviewFinalizers(c), reviewLeftovers(c))
}

// reviewRecords compares the status of pools with the addresses in use.
func reviewRecords(c *Cluster) []Finding {
	var found []Finding
	records := recordsOf(c)
	for i := range c.Pools {
		p := &c.Pools[i]
		object, record := "SpiderIPPool "+p.Name, records[p.Name]
		text, err := v2beta1.EncodeAllocations(record)
		switch {
		case err != nil:
			found = append(found, Finding{Unsupported, object, "status.allocatedIPs", err.Error()})
		case text != nil && len(*text) > longestRecord:
			found = append(found, Finding{Unsupported, object, "status.allocatedIPs", fmt.Sprintf("the record of %d addresses is too long for one object: move applications to other pools first", len(record))})
		case !isRecorded(p, text):
			found = append(found, Finding{Needed, object, "status.allocatedIPs", fmt.Sprintf("Spiderpool reads here which %d addresses are in use. holdfast takeover --back writes them", len(record))})
		}
		if len(record) >= mostRecords {
			found = append(found, Finding{Differs, object, "status.allocatedIPs", fmt.Sprintf("%d addresses are in use, and Spiderpool assigns no more from %d on: set SPIDERPOOL_IPPOOL_MAX_ALLOCATED_IPS in spiderpoolAgent.extraEnv", len(record), mostRecords)})
		}
	}
	return found
}

// reviewFinalizers counts the endpoints that Spiderpool would lose before it has released
// their addresses.
func reviewFinalizers(c *Cluster) []Finding {
	missing := 0
	for i := range c.Endpoints {
		if lacksFinalizer(&c.Endpoints[i]) {
			missing++
		}
	}
	if missing == 0 {
		return nil
	}
	return []Finding{{Needed, "SpiderEndpoints", "metadata.finalizers", fmt.Sprintf("%d lack Spiderpool's, which keeps them until their addresses are released. holdfast takeover --back adds it", missing)}}
}

func lacksFinalizer(e *v2beta1.SpiderEndpoint) bool {
	return e.DeletionTimestamp == nil && !slices.Contains(e.Finalizers, v2beta1.Finalizer)
}

// reviewLeftovers names what Spiderpool does not use or replace.
func reviewLeftovers(c *Cluster) []Finding {
	var found []Finding
	if len(c.Definitions) > 0 && len(outdated(c)) == 0 {
		found = append(found, Finding{Differs, "CustomResourceDefinitions", "", "they are Holdfast's, and Helm does not replace them: run helm show crds CHART | kubectl replace -f -, with Spiderpool's CHART"})
	}
	if c.Blocks > 0 {
		found = append(found, Finding{Differs, "IPBlocks", "", fmt.Sprintf("%d are wrong as soon as Spiderpool assigns addresses: then run kubectl delete crd ipblocks.holdfast.dev, and delete /var/lib/holdfast on each node", c.Blocks)})
	}
	return found
}

type record = map[netip.Addr]v2beta1.Allocation

// recordsOf returns the addresses in use by pool, as status.allocatedIPs has them. They are those of
// SpiderEndpoints, and those of running pods that have no endpoint.
func recordsOf(c *Cluster) map[string]record {
	var has holder.Table
	running := map[string]bool{}
	for i := range c.Pods {
		if pod, ok := holder.PodOf(&c.Pods[i]); ok {
			running[pod.UID] = true
			has.Add(holder.OfPod(&pod)...)
		}
	}
	for i := range c.Endpoints {
		for _, of := range holder.NewEndpoint(&c.Endpoints[i]).Claims {
			of.Over = !running[of.PodUID]
			has.Add(of)
		}
	}
	records := map[string]record{}
	for addr, of := range has.Holders() {
		pool := cmp.Or(of.Pool, poolOf(c, addr))
		if pool == "" {
			continue
		}
		if records[pool] == nil {
			records[pool] = record{}
		}
		records[pool][addr] = v2beta1.Allocation{Pod: of.Name(), PodUID: of.PodUID}
	}
	return records
}

// poolOf returns the first pool that has the address, or an empty text.
func poolOf(c *Cluster, addr netip.Addr) string {
	for i := range c.Pools {
		if addrs, err := c.Pools[i].Spec.Addresses(); err == nil && addrs.Contains(addr) {
			return c.Pools[i].Name
		}
	}
	return ""
}

// isRecorded reports whether the status of a pool has the text and nothing else of Holdfast's.
func isRecorded(p *v2beta1.SpiderIPPool, text *string) bool {
	stored := p.Status.AllocatedIPs
	return len(p.Status.Conditions) == 0 && (stored == nil) == (text == nil) && (text == nil || *stored == *text)
}

// GiveBack writes what Spiderpool needs to go on: the complete record of each pool, and its
// finalizer on SpiderEndpoints. It may be called again, and does nothing while one of the two
// managers is installed.
func GiveBack(ctx context.Context, config *rest.Config, c *Cluster) error {
	if len(c.Spiderpool)+len(c.Holdfast) > 0 {
		return nil
	}
	client, err := cluster.New(config, nil)
	if err != nil {
		return err
	}
	records := recordsOf(c)
	for i := range c.Pools {
		if err := writeRecord(ctx, client.Kinds(), &c.Pools[i], records[c.Pools[i].Name]); err != nil {
			return err
		}
	}
	for i := range c.Endpoints {
		e := &c.Endpoints[i]
		if !lacksFinalizer(e) {
			continue
		}
		finalizers := append(slices.Clone(e.Finalizers), v2beta1.Finalizer)
		if _, err := kube.Patch(ctx, client.Kinds().Endpoints(e.Namespace), e, "metadata.finalizers", finalizers); err != nil {
			return fmt.Errorf("add Spiderpool's finalizer to SpiderEndpoint %s/%s: %w", e.Namespace, e.Name, err)
		}
	}
	return nil
}

func writeRecord(ctx context.Context, kinds *crds.Clients, p *v2beta1.SpiderIPPool, of record) error {
	text, err := v2beta1.EncodeAllocations(of)
	if err != nil || isRecorded(p, text) || text != nil && len(*text) > longestRecord { // see reviewRecords
		return err
	}
	next, count := p.DeepCopy(), int64(len(of))
	next.Status.AllocatedIPs, next.Status.AllocatedIPCount, next.Status.Conditions = text, &count, nil
	if _, err := kinds.IPPools().UpdateStatus(ctx, next, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("write the addresses in use to SpiderIPPool %s: %w", p.Name, err)
	}
	return nil
}
