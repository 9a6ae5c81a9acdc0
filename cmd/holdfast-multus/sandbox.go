package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/containernetworking/cni/pkg/skel"
	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	nadutils "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/utils"
	"gopkg.in/k8snetworkplumbingwg/multus-cni.v4/pkg/k8sclient"
	multustypes "gopkg.in/k8snetworkplumbingwg/multus-cni.v4/pkg/types"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/kube"
	"github.com/holdfast-ipam/holdfast/internal/network/networkstatus"
	"github.com/holdfast-ipam/holdfast/internal/network/readahead"
)

const defaultNetworkAnnotation = "v1.multus-cni.io/default-network"

// config is the part of Multus' configuration that this program reads itself. Package cniconf adds the backlog, the
// agent's socket, the first directory of networks, and the capability for which a runtime passes the annotations.
type config struct {
	Kubeconfig, CNIDir, ClusterNetwork, FirstConfDir string
	MultusNamespace, GlobalNamespaces, AgentSocket   string
	NamespaceIsolation                               bool
	StatusBacklog                                    networkstatus.Backlog
	RuntimeConfig                                    struct {
		Annotations map[string]string `json:"io.kubernetes.cri.pod-annotations"`
	}
}

// sandbox is what one call of the plugin knows.
type sandbox struct {
	config
	id, namespace, podName, podUID string
	// pod is from the runtime. If that has passed no annotations, it is nil until Multus asks for it.
	pod     *corev1.Pod
	readErr error
	// isWhole is set if the pod has its spec and status.
	isWhole bool
	// isPlain is set if neither the runtime's pod nor the configuration names a network.
	isPlain bool
	// mayLeaveStatus is set while the runtime's pod has only eth0, in the node's default network or on a LAN of Holdfast.
	mayLeaveStatus bool
	// networks has those that were read, by namespace/name. events has those that wait for the status.
	networks map[string]*nadv1.NetworkAttachmentDefinition
	events   []kube.Event
	// api and recorder are set by connect.
	api      connection
	recorder record.EventRecorder
}

// newSandbox leaves it to Multus to report bad input.
func newSandbox(args *skel.CmdArgs) *sandbox {
	defaults := multustypes.GetDefaultNetConf()
	conf := config{CNIDir: defaults.CNIDir, MultusNamespace: defaults.MultusNamespace, GlobalNamespaces: metav1.NamespaceDefault}
	k8s, err := k8sclient.GetK8sArgs(args)
	if err != nil || json.Unmarshal(args.StdinData, &conf) != nil {
		return &sandbox{networks: map[string]*nadv1.NetworkAttachmentDefinition{}}
	}
	s := &sandbox{config: conf, id: args.ContainerID, networks: map[string]*nadv1.NetworkAttachmentDefinition{},
		namespace: string(k8s.K8S_POD_NAMESPACE), podName: string(k8s.K8S_POD_NAME), podUID: string(k8s.K8S_POD_UID)}
	// The kubelet marks each of its pods with their source. Without the mark, these are not all of a pod's annotations.
	annotations := conf.RuntimeConfig.Annotations
	if annotations[k8sclient.ConfigSourceAnnotationKey] == "" || s.podUID == "" {
		return s
	}
	s.pod = &corev1.Pod{Namespace: s.namespace, Name: s.podName, UID: types.UID(s.podUID), Annotations: annotations}
	_, namesDefault := annotations[defaultNetworkAnnotation]
	s.mayLeaveStatus = annotations[nadv1.NetworkAttachmentAnnot] == ""
	s.isPlain = s.mayLeaveStatus && !namesDefault && conf.ClusterNetwork == ""
	return s
}

// isRecorded reports whether a DEL needs nothing but the runtime's pod and Multus' record of the ADD.
func (s *sandbox) isRecorded() bool {
	_, err := os.Stat(s.recordPath())
	return s.pod != nil && err == nil
}

// withoutNamedNetworks returns the sandbox as one of a pod that names no network, or nil unless it names that of eth0.
func (s *sandbox) withoutNamedNetworks() *sandbox {
	if s.pod == nil || s.pod.Annotations[defaultNetworkAnnotation] == "" || s.ClusterNetwork != "" {
		return nil
	}
	plain := *s
	plain.pod, plain.isPlain = s.pod.DeepCopy(), true
	delete(plain.pod.Annotations, defaultNetworkAnnotation)
	delete(plain.pod.Annotations, nadv1.NetworkAttachmentAnnot)
	return &plain
}

// readPod answers all of Multus' reads of the pod with at most one request.
func (s *sandbox) readPod() (*corev1.Pod, error) {
	if s.pod == nil && s.readErr == nil {
		s.pod, s.readErr = s.fetchPod()
		s.isWhole = true
	}
	return s.pod, s.readErr
}

func (s *sandbox) fetchPod() (*corev1.Pod, error) {
	pod, err := ask(s, func(ctx context.Context, c connection) (*corev1.Pod, error) {
		return c.core.Pods(s.namespace).Get(ctx, s.podName, metav1.GetOptions{})
	})
	if err != nil {
		return nil, err
	}
	return pod, nil
}

// completePod adds spec and status to the pod that Multus has, because they name its devices of Dynamic Resource
// Allocation. A static pod has none, and may have no mirror yet.
func (s *sandbox) completePod() error {
	if s.isWhole || s.pod == nil || k8sclient.IsStaticPod(s.pod) {
		return nil
	}
	stored, err := s.fetchPod()
	if err != nil {
		return fmt.Errorf("read the devices of the pod: %w", err)
	}
	if stored.UID != s.pod.UID {
		return fmt.Errorf("pod %s/%s has been replaced", s.namespace, s.podName)
	}
	s.pod.Spec, s.pod.Status, s.isWhole = stored.Spec, stored.Status, true
	return nil
}

// checkIsolation refuses a network of a closed namespace, in Multus' words. Multus leaves this check out for eth0.
func (s *sandbox) checkIsolation(namespace, name string) error {
	isClusters := namespace == s.MultusNamespace && name == s.ClusterNetwork
	isShared := slices.Contains(strings.Fields(strings.ReplaceAll(s.GlobalNamespaces, ",", " ")), namespace)
	if !s.NamespaceIsolation || isClusters || isShared || namespace == s.namespace {
		return nil
	}
	return fmt.Errorf("namespace isolation enabled, annotation violates permission, pod is in namespace %s but refers to target namespace %s", s.namespace, namespace)
}

// readNetwork returns a network's definition, and prepares what Multus needs next for it.
func (s *sandbox) readNetwork(namespace, name string) (*nadv1.NetworkAttachmentDefinition, error) {
	if err := s.checkIsolation(namespace, name); err != nil {
		return nil, err
	}
	if network := s.networks[namespace+"/"+name]; network != nil {
		return network, nil
	}
	network, err := s.fetchNetwork(namespace, name)
	if err != nil {
		return nil, err
	}
	if network.Spec.Config == "" { // Multus looks in its one directory if this one lacks the file.
		file, _ := nadutils.GetCNIConfigFromFile(name, s.FirstConfDir)
		network.Spec.Config = string(file)
	}
	hasDevices := metav1.HasAnnotation(network.ObjectMeta, readahead.ResourceAnnotation)
	if hasDevices {
		if err := s.completePod(); err != nil {
			return nil, err
		}
	}
	s.mayLeaveStatus = s.mayLeaveStatus && !hasDevices && isLAN(network.Spec.Config)
	s.networks[namespace+"/"+name] = network
	return network, nil
}

// fetchNetwork takes a network from the agent if that has read it for this pod, and otherwise from the API server.
func (s *sandbox) fetchNetwork(namespace, name string) (*nadv1.NetworkAttachmentDefinition, error) {
	if config := s.askAgent(namespace + "/" + name); config != "" {
		return &nadv1.NetworkAttachmentDefinition{Namespace: namespace, Name: name, Spec: nadv1.NetworkAttachmentDefinitionSpec{Config: config}}, nil
	}
	return ask(s, func(ctx context.Context, c connection) (*nadv1.NetworkAttachmentDefinition, error) {
		return c.networks.NetworkAttachmentDefinitions(namespace).Get(ctx, name, metav1.GetOptions{})
	})
}

// writeStatus leaves the status to the backlog if it may, and if the node has one. Other pods wait for theirs: Holdfast
// and the pod itself learn from it the addresses of further interfaces, the devices, and that Multus has served the pod.
func (s *sandbox) writeStatus(value string) error {
	status := networkstatus.Status{Namespace: s.namespace, Name: s.podName, Value: value, Events: s.events}
	if !k8sclient.IsStaticPod(s.pod) {
		status.UID = s.pod.UID
	}
	if s.mayLeaveStatus && s.StatusBacklog.Put(s.podUID, s.id, status) == nil {
		return nil
	}
	_ = s.StatusBacklog.Forget(s.podUID) // A backlog that cannot be read is not delivered either.
	_, err := ask(s, func(ctx context.Context, c connection) (any, error) {
		return nil, status.Write(ctx, c.core.RESTClient())
	})
	return err
}
