package install

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

// secondRemovalDelay is the time between the two removals of Multus' files. Istio's installer may have read a file
// just before the first removal, and writes it again just after.
const secondRemovalDelay = time.Second

// removeUnlessPodFollows removes the configuration from the node if Multus was uninstalled, or if the node has left the
// DaemonSet. Nobody would renew the plugin's token then.
func (k *multusFileKeeper) removeUnlessPodFollows(ctx context.Context) error {
	if !k.ownsNode {
		return nil
	}
	set, err := k.readDaemonSet(ctx)
	switch {
	case err != nil, set == nil && k.Keep:
		return err
	case set == nil:
		return k.removeConf()
	case !cniconf.HasNetworkWithoutMultus(k.ConfDir):
		return nil // A node without any configuration is not ready, and loses its running pods.
	}
	if isSelected, err := k.selectsNode(ctx, set); err != nil || isSelected {
		return err
	}
	return k.removeConf()
}

// readDaemonSet returns nil if Multus was uninstalled.
func (k *multusFileKeeper) readDaemonSet(ctx context.Context) (*appsv1.DaemonSet, error) {
	api, err := k.configWithToken(k.unboundToken)
	if err != nil {
		return nil, err
	}
	client, err := newRESTClient(api)
	if err != nil {
		return nil, err
	}
	return decodeInstalledDaemonSet(client.Get().AbsPath("/apis/apps/v1/namespaces", k.Namespace, "daemonsets", k.DaemonSet).
		SetHeader("Accept", "application/json").DoRaw(ctx))
}

// decodeInstalledDaemonSet returns nil if the response to a GET of Multus' DaemonSet means that Multus was uninstalled.
// The errors Unauthorized and Forbidden mean that too, because the service account and its permissions are deleted with
// the DaemonSet. The end of this pod cannot cause them, because the request's token is not bound to the pod. Other
// errors, except NotFound, prove nothing and are returned.
func decodeInstalledDaemonSet(answer []byte, err error) (*appsv1.DaemonSet, error) {
	if apierrors.IsNotFound(err) || apierrors.IsUnauthorized(err) || apierrors.IsForbidden(err) {
		return nil, nil
	}
	var set appsv1.DaemonSet
	if err == nil {
		err = json.Unmarshal(answer, &set)
	}
	if err != nil || set.DeletionTimestamp != nil {
		return nil, err
	}
	return &set, nil
}

// selectsNode reports whether the selector and the affinity of the DaemonSet's pods admit this node.
func (k *multusFileKeeper) selectsNode(ctx context.Context, set *appsv1.DaemonSet) (bool, error) {
	client, err := newRESTClient(k.API)
	if err != nil {
		return false, err
	}
	var node corev1.Node
	if err := client.Get().AbsPath("/api/v1/nodes", k.Node).Do(ctx).Into(&node); err != nil {
		return false, fmt.Errorf("read Node %s: %w", k.Node, err)
	}
	return nodeaffinity.GetRequiredNodeAffinity(&corev1.Pod{Spec: set.Spec.Template.Spec}).Match(&node)
}

// removeConf removes Multus from the node's configurations.
func (k *multusFileKeeper) removeConf() error {
	advice, err := k.files.Remove()
	if advice != "" {
		k.Log.Warn("the node's CNI configuration needs attention", "problem", advice)
	}
	if err != nil || advice == "" {
		return err
	}
	time.Sleep(secondRemovalDelay)
	_, err = k.files.Remove()
	return err
}
