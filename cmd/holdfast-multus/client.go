package main

import (
	"context"
	"fmt"
	"time"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	nadclientset "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/client/clientset/versioned"
	nadclient "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/client/clientset/versioned/typed/k8s.cni.cncf.io/v1"
	"gopkg.in/k8snetworkplumbingwg/multus-cni.v4/pkg/k8sclient"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	coreclient "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/record"

	"github.com/holdfast-ipam/holdfast/internal/kube"
)

// client returns a client that has only the four calls which Multus makes. It costs nothing until one of them needs the
// API server. Without a kubeconfig it is nil, and Multus decides what that means.
func (s *sandbox) client() *k8sclient.ClientInfo {
	if s.Kubeconfig == "" {
		return nil
	}
	return &k8sclient.ClientInfo{Client: clientset{sandbox: s}, NetClient: networkClientset{sandbox: s}, EventRecorder: recorder{sandbox: s}}
}

// Eventf lets the report of an interface go the way of the status. A pod that names no network gets none.
func (r recorder) Eventf(pod runtime.Object, eventType, reason, format string, args ...any) {
	switch s := r.sandbox; {
	case s.isPlain:
	case s.mayLeaveStatus && eventType == corev1.EventTypeNormal:
		s.events = append(s.events, kube.Event{Type: eventType, Reason: reason, Message: fmt.Sprintf(format, args...), Time: time.Now()})
	default:
		if s.connect() == nil {
			s.recorder.Eventf(pod, eventType, reason, format, args...)
		}
	}
}

func (p pods) Get(context.Context, string, metav1.GetOptions) (*corev1.Pod, error) {
	return p.sandbox.readPod()
}

func (p pods) UpdateStatus(_ context.Context, pod *corev1.Pod, _ metav1.UpdateOptions) (*corev1.Pod, error) {
	return pod, p.sandbox.writeStatus(pod.Annotations[nadv1.NetworkStatusAnnot])
}

func (n networks) Get(_ context.Context, name string, _ metav1.GetOptions) (*nadv1.NetworkAttachmentDefinition, error) {
	return n.sandbox.readNetwork(n.namespace, name)
}

// These types lead from Multus' client to the four calls. Their embedded interfaces are nil.
type (
	recorder struct {
		record.EventRecorder
		sandbox *sandbox
	}
	clientset struct {
		kubernetes.Interface
		sandbox *sandbox
	}
	coreGroup struct {
		coreclient.CoreV1Interface
		sandbox *sandbox
	}
	pods struct {
		coreclient.PodInterface
		sandbox *sandbox
	}
	networkClientset struct {
		nadclientset.Interface
		sandbox *sandbox
	}
	networkGroup struct {
		nadclient.K8sCniCncfIoV1Interface
		sandbox *sandbox
	}
	networks struct {
		nadclient.NetworkAttachmentDefinitionInterface
		sandbox   *sandbox
		namespace string
	}
)

func (c clientset) CoreV1() coreclient.CoreV1Interface { return coreGroup{sandbox: c.sandbox} }

func (g coreGroup) Pods(string) coreclient.PodInterface { return pods{sandbox: g.sandbox} }

func (c networkClientset) K8sCniCncfIoV1() nadclient.K8sCniCncfIoV1Interface {
	return networkGroup{sandbox: c.sandbox}
}

func (g networkGroup) NetworkAttachmentDefinitions(namespace string) nadclient.NetworkAttachmentDefinitionInterface {
	return networks{sandbox: g.sandbox, namespace: namespace}
}
