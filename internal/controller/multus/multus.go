// Package multus renders each SpiderMultusConfig into a NetworkAttachmentDefinition, which Multus
// reads. render.go makes the CNI configuration, validate.go refuses impossible ones, and this file
// keeps the objects in line.
package multus

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/clock"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

const (
	kindMultusConfig = "SpiderMultusConfig"
	// indexDefinition has the SpiderMultusConfigs by the NetworkAttachmentDefinition,
	// namespace/name, that they are to be rendered into.
	indexDefinition = "definition"
	// indexOwner has the NetworkAttachmentDefinitions by the UID of the SpiderMultusConfig
	// that they were rendered from.
	indexOwner = "owner"
	// installedPeriod is how often a cluster without Multus is checked for it.
	installedPeriod = 5 * time.Second
)

// reconciler keeps a NetworkAttachmentDefinition for each SpiderMultusConfig.
type reconciler struct {
	kube        *kube.Clients
	configs     watch.Informer[*v2beta1.SpiderMultusConfig]
	definitions watch.Informer[*nadv1.NetworkAttachmentDefinition]
	queue       reconcile.Queue[string]
	events      record.EventRecorder
	log         *slog.Logger
	// trusted are the namespaces in which SpiderMultusConfigs may act on the nodes, see [CheckTrust].
	trusted string
}

// Run renders SpiderMultusConfigs until ctx ends. In a cluster without the kind
// NetworkAttachmentDefinition it waits until that is installed. trusted are the namespaces of
// [CheckTrust].
func Run(ctx context.Context, c *cluster.Client, trusted string, events record.EventRecorder, log *slog.Logger) {
	r := &reconciler{
		kube: c.Kube(),
		configs: reconcile.NewCache(c.Kinds().MultusConfigs(metav1.NamespaceAll), &v2beta1.SpiderMultusConfig{}, cache.TypedIndexers[*v2beta1.SpiderMultusConfig]{
			indexDefinition: func(smc *v2beta1.SpiderMultusConfig) ([]string, error) { return []string{definitionOf(smc)}, nil },
		}),
		definitions: reconcile.NewCache(c.Kube().Networks(metav1.NamespaceAll), &nadv1.NetworkAttachmentDefinition{}, cache.TypedIndexers[*nadv1.NetworkAttachmentDefinition]{
			indexOwner: owners,
		}),
		queue:  reconcile.NewQueue[string]("networks"),
		events: events,
		log:    log, trusted: trusted,
	}
	if !r.installed(ctx) {
		return
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.configs.RunWithContext(ctx) })
	wg.Go(func() { r.definitions.RunWithContext(ctx) })
	if !watch.Synced(ctx, r.configs, r.definitions) {
		return
	}
	if err := r.watch(); err != nil {
		log.Error("cannot begin", "err", err)
		return
	}
	r.queue.Work(ctx, 1, log, r.reconcile)
}

// installed waits until NetworkAttachmentDefinitions can be listed, and returns false if ctx ended
// before. It logs once that it is waiting.
func (r *reconciler) installed(ctx context.Context) bool {
	for logged := false; ; logged = true {
		_, err := r.kube.Networks(metav1.NamespaceAll).List(ctx, metav1.ListOptions{Limit: 1})
		if err == nil {
			return true
		}
		if !logged && ctx.Err() == nil {
			r.log.Info("there are no NetworkAttachmentDefinitions in this cluster: SpiderMultusConfigs are rendered once Multus is installed", "err", err)
		}
		if !clock.Sleep(ctx, installedPeriod, nil) {
			return false
		}
	}
}

// watch queues a SpiderMultusConfig when it changes, when its definition is changed or deleted, and
// when the name of its definition may have become free.
func (r *reconciler) watch() error {
	err := r.configs.On(
		func(was, is *v2beta1.SpiderMultusConfig) {
			r.queue.Add(is.Namespace + "/" + is.Name)
			if was != nil && definitionOf(was) != definitionOf(is) {
				r.enqueueFor(definitionOf(was))
			}
		},
		func(was *v2beta1.SpiderMultusConfig) { r.enqueueFor(definitionOf(was)) })
	if err != nil {
		return err
	}
	changed := func(nad *nadv1.NetworkAttachmentDefinition) {
		if nad == nil {
			return
		}
		r.enqueueFor(nad.Namespace + "/" + nad.Name)
		if owner := configOf(nad); owner != nil {
			r.queue.Add(nad.Namespace + "/" + owner.Name)
		}
	}
	return r.definitions.On(
		func(was, is *nadv1.NetworkAttachmentDefinition) {
			changed(was)
			changed(is)
		}, changed)
}

// enqueueFor queues all SpiderMultusConfigs of the definition, namespace/name.
func (r *reconciler) enqueueFor(definition string) {
	for _, smc := range r.configs.By(indexDefinition, definition) {
		r.queue.Add(smc.Namespace + "/" + smc.Name)
	}
}

// definitionOf returns the definition, namespace/name, of a SpiderMultusConfig.
func definitionOf(smc *v2beta1.SpiderMultusConfig) string {
	return smc.Namespace + "/" + smc.DefinitionName()
}

// owners returns the keys of indexOwner.
func owners(nad *nadv1.NetworkAttachmentDefinition) ([]string, error) {
	if owner := configOf(nad); owner != nil {
		return []string{string(owner.UID)}, nil
	}
	return nil, nil
}

// configOf returns the reference to the SpiderMultusConfig that a definition
// was rendered from.
func configOf(nad *nadv1.NetworkAttachmentDefinition) *metav1.OwnerReference {
	owner := metav1.GetControllerOf(nad)
	if owner == nil || owner.Kind != kindMultusConfig || owner.APIVersion != v2beta1.GroupVersion().String() {
		return nil
	}
	return owner
}

// reconcile brings the definition of one SpiderMultusConfig in line with it. If that was deleted,
// its definition is garbage-collected by its owner reference. If it is invalid, the definition stays
// as it was. If its namespace may not have such a network, the definition goes.
func (r *reconciler) reconcile(ctx context.Context, key string) (again bool, err error) {
	smc, ok := r.configs.Get(key)
	if !ok || smc.DeletionTimestamp != nil {
		return false, nil
	}
	if err := CheckTrust(smc, r.trusted); err != nil {
		again, failed := r.removeOthers(ctx, smc, "")
		r.complain(smc, fmt.Sprintf("is not rendered: %s", err))
		return again, failed
	}
	want, err := Render(smc)
	if err != nil {
		r.complain(smc, fmt.Sprintf("cannot be rendered: %s", err))
		return false, nil
	}
	nad, exists := r.definitions.Get(smc.Namespace + "/" + want.Name)
	if !exists {
		err = r.create(ctx, smc, want)
	} else if reason := r.conflict(smc, want, nad); reason != "" {
		r.complain(smc, reason)
		return false, nil
	} else {
		err = r.repair(ctx, smc, want, nad)
	}
	if err != nil {
		return true, err
	}
	return r.removeOthers(ctx, smc, want.Name)
}

func (r *reconciler) create(ctx context.Context, smc *v2beta1.SpiderMultusConfig, want Definition) error {
	nad := &nadv1.NetworkAttachmentDefinition{ObjectMeta: metav1.ObjectMeta{Namespace: smc.Namespace, Name: want.Name}}
	apply(smc, want, nad)
	if _, err := r.kube.Networks(smc.Namespace).Create(ctx, nad, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create NetworkAttachmentDefinition %s/%s: %w", smc.Namespace, want.Name, reconcile.WriteError(err))
	}
	r.log.Info("rendered", "network", smc.Namespace+"/"+want.Name)
	return nil
}

// conflict returns why the SpiderMultusConfig must not change the definition, with a remedy: another
// object owns it, or it was written by hand. The definition of a SpiderMultusConfig that is
// gone is taken over, and so is one that has lost its owner or says the same already.
func (r *reconciler) conflict(smc *v2beta1.SpiderMultusConfig, want Definition, nad *nadv1.NetworkAttachmentDefinition) (reason string) {
	owner := metav1.GetControllerOf(nad)
	advice := fmt.Sprintf("give this one another name with the annotation %s, or delete the other", v2beta1.AnnotationDefinitionName)
	if owner == nil {
		if nad.Labels[v2beta1.LabelRendered] != "" || want.Config != "" && nad.Spec.Config == want.Config {
			return ""
		}
		return fmt.Sprintf("the NetworkAttachmentDefinition %s was not rendered from a SpiderMultusConfig and stays as it is: %s, or label the other %s=true to have it replaced", nad.Name, advice, v2beta1.LabelRendered)
	}
	if owner.UID == smc.UID {
		return ""
	}
	if configOf(nad) == nil {
		return fmt.Sprintf("the NetworkAttachmentDefinition %s belongs to %s %s: %s", nad.Name, owner.Kind, owner.Name, advice)
	}
	other, ok := r.configs.Get(smc.Namespace + "/" + owner.Name)
	if !ok || other.UID != owner.UID {
		return ""
	}
	return fmt.Sprintf("the net-attach-def %s/%s already exists and is managed by SpiderMultusConfig %[1]s/%[3]s: %[4]s", smc.Namespace, nad.Name, owner.Name, advice)
}

func (r *reconciler) repair(ctx context.Context, smc *v2beta1.SpiderMultusConfig, want Definition, nad *nadv1.NetworkAttachmentDefinition) error {
	repaired := nad.DeepCopy()
	apply(smc, want, repaired)
	if equality.Semantic.DeepEqual(nad, repaired) {
		return nil
	}
	if _, err := r.kube.Networks(smc.Namespace).Update(ctx, repaired, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("update NetworkAttachmentDefinition %s/%s: %w", smc.Namespace, want.Name, reconcile.WriteError(err))
	}
	r.log.Info("rendered again", "network", smc.Namespace+"/"+want.Name)
	return nil
}

// removeOthers deletes the definitions that the SpiderMultusConfig has under other names, or all if
// name is empty.
func (r *reconciler) removeOthers(ctx context.Context, smc *v2beta1.SpiderMultusConfig, name string) (again bool, err error) {
	for _, nad := range r.definitions.By(indexOwner, string(smc.UID)) {
		if nad.Name == name || nad.Namespace != smc.Namespace {
			continue
		}
		err := r.kube.Networks(nad.Namespace).Delete(ctx, nad.Name, metav1.DeleteOptions{
			Preconditions: &metav1.Preconditions{UID: &nad.UID, ResourceVersion: &nad.ResourceVersion},
		})
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return true, fmt.Errorf("delete NetworkAttachmentDefinition %s/%s: %w", nad.Namespace, nad.Name, reconcile.WriteError(err))
		}
		r.log.Info("removed: nothing is rendered under this name any more", "network", nad.Namespace+"/"+nad.Name)
	}
	return false, nil
}

// apply writes the rendered fields into nad. It leaves all others, such as further labels.
func apply(smc *v2beta1.SpiderMultusConfig, want Definition, nad *nadv1.NetworkAttachmentDefinition) {
	applied, ok := nad.Annotations[corev1.LastAppliedConfigAnnotation]
	nad.Annotations = maps.Clone(want.Annotations)
	if ok { // a user has applied it with kubectl
		if nad.Annotations == nil {
			nad.Annotations = make(map[string]string)
		}
		nad.Annotations[corev1.LastAppliedConfigAnnotation] = applied
	}
	metav1.SetMetaDataLabel(&nad.ObjectMeta, v2beta1.LabelRendered, "true")
	nad.OwnerReferences = []metav1.OwnerReference{
		*metav1.NewControllerRef(smc, v2beta1.GroupVersion().WithKind(kindMultusConfig)),
	}
	nad.Spec.Config = want.Config
}

// complain records an event that says why a SpiderMultusConfig cannot be rendered. Nothing is retried:
// only a change of the object helps, and that queues it.
func (r *reconciler) complain(smc *v2beta1.SpiderMultusConfig, message string) {
	r.log.Warn("cannot render a network", "network", smc.Namespace+"/"+smc.Name, "reason", message)
	r.events.Event(&corev1.ObjectReference{
		APIVersion: v2beta1.GroupVersion().String(), Kind: kindMultusConfig, Namespace: smc.Namespace, Name: smc.Name, UID: smc.UID,
	}, corev1.EventTypeWarning, "NotRendered", message)
}
