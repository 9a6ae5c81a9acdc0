package agentapi

import (
	"context"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/fields"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

const nodeReadTimeout = 10 * time.Second

// OwnNode gives access to the Node that this agent runs on. An informer provides the labels, and
// quorum reads provide an up-to-date copy.
type OwnNode struct {
	client   *kube.Clients
	name     string
	Informer watch.Informer[*corev1.Node]
}

// NewOwnNode returns the cache of a Node.
func NewOwnNode(client *kube.Clients, name string) *OwnNode {
	ofName := func(o *metav1.ListOptions) {
		o.FieldSelector = fields.OneTermEqualSelector(metav1.ObjectNameField, name).String()
	}
	return &OwnNode{client: client, name: name, Informer: watch.New(client.Nodes(), &corev1.Node{},
		watch.Options[*corev1.Node]{Narrow: ofName, Slim: SlimNode})}
}

// SlimNode drops everything but the addresses from a Node's status. The list of images alone
// takes kilobytes, and changes every few minutes.
func SlimNode(node *corev1.Node) {
	node.Status = corev1.NodeStatus{Addresses: node.Status.Addresses}
}

// Cached returns the Node from the informer's cache, or nil if it is not there.
func (n *OwnNode) Cached() *corev1.Node {
	node, _ := n.Informer.Get(n.name)
	return node
}

// Fetch gets the Node from the API server with a quorum read.
func (n *OwnNode) Fetch(ctx context.Context) (*corev1.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, nodeReadTimeout)
	defer cancel()
	return n.client.Nodes().Get(ctx, n.name, metav1.GetOptions{})
}
