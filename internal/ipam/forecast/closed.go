package forecast

import (
	"fmt"

	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/ipam/holder"
	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
)

// ClosedToUsers returns the finding for those users of a pool's addresses to whose namespaces it is closed, or nil. labels has
// those of the namespaces. If the pool selects by them, a namespace that is missing there is not judged.
func ClosedToUsers(pool *v2beta1.SpiderIPPool, users []holder.Evidence, labels map[string]map[string]string) *Finding {
	namespaces, pods := sets.New[string](), sets.New[string]()
	for _, user := range users {
		name := user.Holder.Namespace
		own, isKnown := labels[name]
		if name != "" && (isKnown || !holder.SelectsNamespacesByLabels(pool)) && !selection.IsForNamespace(pool, name, own) {
			namespaces.Insert(name)
			pods.Insert(user.HolderName())
		}
	}
	if len(pods) == 0 {
		return nil
	}
	const shown = 3
	return &Finding{
		Cause: fmt.Sprintf("pool %s is closed to namespace %s, and its addresses are used by pod %s: new pods there get none, and a kept address stays through restarts",
			pool.Name, holder.JoinFirstNames(sets.List(namespaces), shown), holder.JoinFirstNames(sets.List(pods), shown)),
		Cure: "Open the pool again, or name another pool or address for these pods and restart them, after kubectl holdfast renumber if they keep an address that they do not name",
	}
}
