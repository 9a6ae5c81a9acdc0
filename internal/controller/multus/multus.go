// Package multus renders each SpiderMultusConfig into a NetworkAttachmentDefinition ("definition" for short),
// which Multus reads. render.go builds the CNI configuration from the main plugins in plugins.go, validate.go rejects
// configurations that cannot work, and this file reconciles the objects.
package multus

import (
	"context"
	"errors"
	"fmt"
	"maps"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/reconcile"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
	"github.com/holdfast-ipam/holdfast/lease"
)

const (
	kindMultusConfig = "SpiderMultusConfig"
	// indexByDefinitionName indexes SpiderMultusConfigs by [definitionKey].
	indexByDefinitionName = "definition"
	// indexByOwnerUID indexes definitions by the UID of their [owningMultusConfig].
	indexByOwnerUID = "owner"
)

// reconciler maintains a NetworkAttachmentDefinition for each SpiderMultusConfig.
type reconciler struct {
	reconcile.Term
	Config
	configs watch.Informer[*v2beta1.SpiderMultusConfig]
	queue   reconcile.Queue[string]
}

// Config holds the settings of the duty.
type Config struct {
	// TrustedNamespaces is passed to [CheckNamespaceMayChangeNodes].
	TrustedNamespaces string
}

// Duty keeps a NetworkAttachmentDefinition for each SpiderMultusConfig, once Multus' CRD is installed.
func (conf Config) Duty(ctx context.Context, t reconcile.Term) reconcile.Duty {
	r := &reconciler{
		Term: t, Config: conf, queue: reconcile.NewQueue[string](ctx, "networks"),
		configs: reconcile.NewSlimCache(t.Cluster.Kinds().MultusConfigs(metav1.NamespaceAll), &v2beta1.SpiderMultusConfig{}, stubLargeConfig, cache.TypedIndexers[*v2beta1.SpiderMultusConfig]{
			indexByDefinitionName: func(smc *v2beta1.SpiderMultusConfig) ([]string, error) { return []string{definitionKey(smc)}, nil },
		}),
	}
	t.Networks.OnMissing = func(err error) {
		t.Log.Info("there are no NetworkAttachmentDefinitions in this cluster: SpiderMultusConfigs are rendered once Multus is installed", "err", err)
	}
	watchConfigs := func(ctx context.Context) {
		if watch.WaitForCacheSync(ctx, r.Networks) {
			r.configs.RunWithContext(ctx)
		}
	}
	return reconcile.Duty{
		Feeds: []reconcile.Loop{watchConfigs},
		Needs: []watch.Cache{r.configs, r.Networks},
		Begin: r.addEventHandlers,
		Work:  r.queue.Workers(1, t.Log, r.reconcile),
	}
}

// addEventHandlers queues a SpiderMultusConfig when it changes, when its definition is changed or deleted, and when
// another object may have given up the name that its definition needs.
func (r *reconciler) addEventHandlers() error {
	configChanged := func(was, is *v2beta1.SpiderMultusConfig) {
		r.queue.Add(is.Namespace + "/" + is.Name)
		if was != nil && definitionKey(was) != definitionKey(is) {
			r.enqueueConfigsOfDefinition(definitionKey(was))
		}
	}
	changed := func(nad *reconcile.Network) {
		if nad == nil {
			return
		}
		r.enqueueConfigsOfDefinition(nad.Namespace + "/" + nad.Name)
		if owner := owningMultusConfig(nad); owner != nil {
			r.queue.Add(nad.Namespace + "/" + owner.Name)
		}
	}
	return errors.Join(
		r.Networks.AddTypedIndexers(cache.TypedIndexers[*reconcile.Network]{indexByOwnerUID: ownerIndexKeys}),
		r.configs.On(configChanged, func(was *v2beta1.SpiderMultusConfig) { r.enqueueConfigsOfDefinition(definitionKey(was)) }),
		r.Networks.On(func(was, is *reconcile.Network) { changed(was); changed(is) }, changed))
}

// enqueueConfigsOfDefinition queues all SpiderMultusConfigs with this [definitionKey].
func (r *reconciler) enqueueConfigsOfDefinition(definition string) {
	for _, smc := range r.configs.By(indexByDefinitionName, definition) {
		r.queue.Add(smc.Namespace + "/" + smc.Name)
	}
}

// definitionKey returns the namespace/name of the definition that a SpiderMultusConfig renders into.
func definitionKey(smc *v2beta1.SpiderMultusConfig) string {
	return smc.Namespace + "/" + smc.DefinitionName()
}

func ownerIndexKeys(nad *reconcile.Network) ([]string, error) {
	if owner := owningMultusConfig(nad); owner != nil {
		return []string{string(owner.UID)}, nil
	}
	return nil, nil
}

// owningMultusConfig returns the owner reference to the SpiderMultusConfig that nad was rendered from, or nil.
func owningMultusConfig(nad metav1.Object) *metav1.OwnerReference {
	owner := metav1.GetControllerOf(nad)
	if owner == nil || owner.Kind != kindMultusConfig || owner.APIVersion != v2beta1.GroupVersion().String() {
		return nil
	}
	return owner
}

// reconcile creates or updates the NetworkAttachmentDefinition of one SpiderMultusConfig. If the
// SpiderMultusConfig was deleted, Kubernetes garbage-collects the definition. If it is invalid, the
// definition stays unchanged. If its namespace is not trusted with such a network, the definition is deleted.
func (r *reconciler) reconcile(ctx context.Context, key string) (again bool, err error) {
	smc, ok := r.configs.Get(key)
	if !ok || smc.DeletionTimestamp != nil {
		return false, nil
	}
	if smc, err = fetchIfStub(ctx, smc, r.Cluster.Kinds().MultusConfigs(smc.Namespace).Get); err != nil {
		return false, err
	}
	if err := CheckNamespaceMayChangeNodes(smc, r.TrustedNamespaces); err != nil {
		again, failed := r.deleteDefinitionsExcept(ctx, smc, "")
		r.warnNotRendered(smc, fmt.Sprintf("is not rendered: %s", err))
		return again, failed
	}
	want, err := Render(smc)
	if err != nil {
		r.warnNotRendered(smc, fmt.Sprintf("cannot be rendered: %s", err))
		return false, nil
	}
	cached, exists := r.Networks.Get(smc.Namespace + "/" + want.Name)
	if !exists {
		err = r.createDefinition(ctx, smc, want)
	} else if nad, unread := fetchIfStub(ctx, &cached.NetworkAttachmentDefinition, r.Cluster.Kube().Networks(cached.Namespace).Get); unread != nil {
		return false, unread
	} else if reason := r.ownershipConflict(smc, want, nad); reason != "" {
		r.warnNotRendered(smc, reason)
		return false, nil
	} else {
		err = r.updateDefinition(ctx, smc, want, nad)
	}
	if err != nil {
		return true, err
	}
	return r.deleteDefinitionsExcept(ctx, smc, want.Name)
}

func (r *reconciler) createDefinition(ctx context.Context, smc *v2beta1.SpiderMultusConfig, want RenderedNetworkAttachment) error {
	nad := &nadv1.NetworkAttachmentDefinition{Namespace: smc.Namespace, Name: want.Name}
	setRenderedFields(smc, want, nad)
	if _, err := r.Cluster.Kube().Networks(smc.Namespace).Create(ctx, nad, metav1.CreateOptions{}); err != nil {
		return fmt.Errorf("create NetworkAttachmentDefinition %s/%s: %w", smc.Namespace, want.Name, reconcile.WrapIfWriteConflict(err))
	}
	r.Log.Info("rendered", "network", smc.Namespace+"/"+want.Name)
	return nil
}

// ownershipConflict explains why the SpiderMultusConfig must not change the existing
// NetworkAttachmentDefinition nad, and suggests a remedy. Either another object owns nad, or a user wrote it
// by hand.
//
// The result is empty if smc owns nad or may adopt it. Adoption is allowed if nad's former SpiderMultusConfig
// is gone, if nad has lost its owner reference, or if nad has no owner and its configuration is empty or
// already the wanted one.
func (r *reconciler) ownershipConflict(smc *v2beta1.SpiderMultusConfig, want RenderedNetworkAttachment, nad *nadv1.NetworkAttachmentDefinition) (reason string) {
	owner := metav1.GetControllerOf(nad)
	advice := fmt.Sprintf("give this one another name with the annotation %s, or delete the other", v2beta1.AnnotationDefinitionName)
	if owner == nil {
		if nad.Labels[v2beta1.LabelRendered] != "" || nad.Spec.Config == "" || nad.Spec.Config == want.Config {
			return ""
		}
		return fmt.Sprintf("the NetworkAttachmentDefinition %s was not rendered from a SpiderMultusConfig and stays as it is: %s, or label the other %s=true to have it replaced", nad.Name, advice, v2beta1.LabelRendered)
	}
	if owner.UID == smc.UID {
		return ""
	}
	if owningMultusConfig(nad) == nil {
		return fmt.Sprintf("the NetworkAttachmentDefinition %s belongs to %s %s: %s", nad.Name, owner.Kind, owner.Name, advice)
	}
	other, ok := r.configs.Get(smc.Namespace + "/" + owner.Name)
	if !ok || other.UID != owner.UID {
		return ""
	}
	return fmt.Sprintf("the net-attach-def %s/%s already exists and is managed by SpiderMultusConfig %[1]s/%[3]s: %[4]s", smc.Namespace, nad.Name, owner.Name, advice)
}

func (r *reconciler) updateDefinition(ctx context.Context, smc *v2beta1.SpiderMultusConfig, want RenderedNetworkAttachment, nad *nadv1.NetworkAttachmentDefinition) error {
	repaired := nad.DeepCopy()
	setRenderedFields(smc, want, repaired)
	if equality.Semantic.DeepEqual(nad, repaired) {
		return nil
	}
	if _, err := r.Cluster.Kube().Networks(smc.Namespace).Update(ctx, repaired, metav1.UpdateOptions{}); err != nil {
		return fmt.Errorf("update NetworkAttachmentDefinition %s/%s: %w", smc.Namespace, want.Name, reconcile.WrapIfWriteConflict(err))
	}
	r.Log.Info("rendered again", "network", smc.Namespace+"/"+want.Name)
	return nil
}

// deleteDefinitionsExcept deletes the definitions that smc owns, except the one with the name, which may be empty.
func (r *reconciler) deleteDefinitionsExcept(ctx context.Context, smc *v2beta1.SpiderMultusConfig, name string) (again bool, err error) {
	for _, nad := range r.Networks.By(indexByOwnerUID, string(smc.UID)) {
		if nad.Name == name || nad.Namespace != smc.Namespace {
			continue
		}
		err := r.Cluster.Kube().Networks(nad.Namespace).Delete(ctx, nad.Name, metav1.DeleteOptions{
			Preconditions: &metav1.Preconditions{UID: &nad.UID, ResourceVersion: &nad.ResourceVersion},
		})
		if apierrors.IsNotFound(err) {
			continue
		}
		if err != nil {
			return true, fmt.Errorf("delete NetworkAttachmentDefinition %s/%s: %w", nad.Namespace, nad.Name, reconcile.WrapIfWriteConflict(err))
		}
		r.Log.Info("removed: nothing is rendered under this name any more", "network", nad.Namespace+"/"+nad.Name)
	}
	return false, nil
}

// setRenderedFields sets the configuration, annotations, owner and label of nad that follow from the
// SpiderMultusConfig. It leaves other fields, such as additional labels, unchanged.
func setRenderedFields(smc *v2beta1.SpiderMultusConfig, want RenderedNetworkAttachment, nad *nadv1.NetworkAttachmentDefinition) {
	applied, ok := nad.Annotations[corev1.LastAppliedConfigAnnotation]
	nad.Annotations = maps.Clone(want.Annotations)
	if ok { // A user has applied the definition with kubectl.
		metav1.SetMetaDataAnnotation(&nad.ObjectMeta, corev1.LastAppliedConfigAnnotation, applied)
	}
	metav1.SetMetaDataLabel(&nad.ObjectMeta, v2beta1.LabelRendered, "true")
	nad.OwnerReferences = []metav1.OwnerReference{
		*metav1.NewControllerRef(smc, v2beta1.GroupVersion().WithKind(kindMultusConfig)),
	}
	nad.Spec.Config = want.Config
}

// warnNotRendered records a warning event that says why a SpiderMultusConfig cannot be rendered. There is no
// retry: only a change of the object helps, and a change queues it again.
func (r *reconciler) warnNotRendered(smc *v2beta1.SpiderMultusConfig, message string) {
	r.Log.Warn("cannot render a network", "network", smc.Namespace+"/"+smc.Name, "reason", message)
	r.Events.Event(&corev1.ObjectReference{
		APIVersion: v2beta1.GroupVersion().String(), Kind: kindMultusConfig, Namespace: smc.Namespace, Name: smc.Name, UID: smc.UID,
	}, corev1.EventTypeWarning, "NotRendered", message)
}

// A SpiderMultusConfig and its definition are compared as a whole, so they have no smaller decoded form. The caches
// keep only a stub of a large object, with the fields that they are indexed by. A stub has no generation.
// [reconcile.Network] is the cached form of a definition.

func stubLargeConfig(smc *v2beta1.SpiderMultusConfig) {
	if bounded.Size(smc) > bounded.CachedBytes {
		name := bounded.Name(smc.DefinitionName())
		*smc = v2beta1.SpiderMultusConfig{ObjectMeta: bounded.Meta(&smc.ObjectMeta)}
		smc.Generation, smc.Annotations = 0, map[string]string{v2beta1.AnnotationDefinitionName: name}
	}
}

// fetchIfStub returns the whole object for a cached one.
func fetchIfStub[T metav1.Object](ctx context.Context, cached T, get func(context.Context, string, metav1.GetOptions) (T, error)) (T, error) {
	if cached.GetGeneration() != 0 {
		return cached, nil
	}
	whole, err := get(ctx, cached.GetName(), metav1.GetOptions{})
	if err == nil && whole.GetResourceVersion() != cached.GetResourceVersion() {
		err = lease.ErrConflict
	}
	if err != nil {
		return cached, fmt.Errorf("read network %s/%s: %w", cached.GetNamespace(), cached.GetName(), reconcile.WrapIfWriteConflict(err))
	}
	return whole, nil
}
