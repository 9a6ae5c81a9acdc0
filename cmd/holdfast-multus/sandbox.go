package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/cenkalti/backoff/v4"
	"github.com/containernetworking/cni/pkg/skel"
	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	"gopkg.in/k8snetworkplumbingwg/multus-cni.v4/pkg/k8sclient"
	multustypes "gopkg.in/k8snetworkplumbingwg/multus-cni.v4/pkg/types"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/network/networkstatus"
)

const (
	// patience is how long a pod waits for the answer to one request.
	patience                 = 10 * time.Second
	defaultNetworkAnnotation = "v1.multus-cni.io/default-network"
)

// config is the part of Multus' configuration that this program reads itself. Package cniconf adds the backlog,
// and the capability for which a runtime passes the annotations.
type config struct {
	Kubeconfig, CNIDir, ClusterNetwork string
	StatusBacklog                      networkstatus.Backlog
	RuntimeConfig                      struct {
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
	// isPlain is set if neither the runtime's pod nor the configuration names a network.
	isPlain bool
	core    coreclient.CoreV1Interface
}

// newSandbox leaves it to Multus to report bad input.
func newSandbox(args *skel.CmdArgs) *sandbox {
	conf := config{CNIDir: multustypes.GetDefaultNetConf().CNIDir}
	k8s, err := k8sclient.GetK8sArgs(args)
	if err != nil || json.Unmarshal(args.StdinData, &conf) != nil {
		return &sandbox{}
	}
	s := &sandbox{config: conf, id: args.ContainerID,
		namespace: string(k8s.K8S_POD_NAMESPACE), podName: string(k8s.K8S_POD_NAME), podUID: string(k8s.K8S_POD_UID)}
	// The kubelet marks each of its pods with their source. Without the mark, these are not all of a pod's annotations.
	annotations := conf.RuntimeConfig.Annotations
	if annotations[k8sclient.ConfigSourceAnnotationKey] == "" || s.podUID == "" {
		return s
	}
	s.pod = &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: s.namespace, Name: s.podName, UID: types.UID(s.podUID), Annotations: annotations}}
	_, namesDefault := annotations[defaultNetworkAnnotation]
	s.isPlain = !namesDefault && annotations[nadv1.NetworkAttachmentAnnot] == "" && conf.ClusterNetwork == ""
	return s
}

// isRecorded reports whether a DEL needs nothing but the runtime's pod and Multus' record of the ADD.
func (s *sandbox) isRecorded() bool {
	_, err := os.Stat(filepath.Join(s.CNIDir, s.id))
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
		s.readErr = patiently(func(ctx context.Context) error {
			pod, err := s.core.Pods(s.namespace).Get(ctx, s.podName, metav1.GetOptions{})
			if err == nil {
				s.pod = pod
			}
			return err
		})
	}
	return s.pod, s.readErr
}

// writeStatus leaves the status of a plain pod to the backlog, if the node has one. Other pods wait for theirs: Holdfast
// and the pod itself learn the addresses of further interfaces from it.
func (s *sandbox) writeStatus(value string) error {
	status := networkstatus.Status{Namespace: s.namespace, Name: s.podName, Value: value}
	if !k8sclient.IsStaticPod(s.pod) {
		status.UID = s.pod.UID
	}
	if s.isPlain && s.StatusBacklog.Put(s.podUID, s.id, status) == nil {
		return nil
	}
	_ = s.StatusBacklog.Forget(s.podUID) // A backlog that cannot be read is not delivered either.
	return patiently(func(ctx context.Context) error { return status.Write(ctx, s.core.RESTClient()) })
}

// patiently repeats a request while the API server is away. Multus' contexts are too short, so it has its own.
func patiently(request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	pauses := backoff.NewExponentialBackOff(backoff.WithInitialInterval(100*time.Millisecond), backoff.WithMaxInterval(time.Second))
	var last error
	_ = backoff.Retry(func() error {
		if last = request(ctx); isAway(last) {
			return last
		}
		return nil
	}, backoff.WithContext(pauses, ctx))
	if isAway(last) {
		// The error is not wrapped, so that Multus does not begin to repeat the request itself.
		return fmt.Errorf("no answer from the API server within %s: %v", patience, last)
	}
	return last
}

// isAway reports whether an error comes from an API server that is down, overloaded or restarting.
func isAway(err error) bool {
	var status *apierrors.StatusError
	if errors.As(err, &status) {
		return status.ErrStatus.Code >= http.StatusInternalServerError || apierrors.IsTooManyRequests(err)
	}
	return errors.As(err, new(*net.OpError)) || utilnet.IsProbableEOF(err) || utilnet.IsHTTP2ConnectionLost(err) || utilnet.IsTimeout(err)
}
