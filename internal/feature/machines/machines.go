// Package machines tells the collector whether a virtual machine of KubeVirt still needs its addresses. Beside it,
// onnode is the agent's part, ipamclaims pins what IPAMClaims list, and kubevirt decodes a machine.
package machines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/controller/gc"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// OwnerKind lets the collector look up virtual machines. The client may belong to any API group, and fetches only the
// metadata of KubeVirt's objects. keepAddresses is set if virtual machines keep their addresses between pods. Otherwise
// only their pods are read. heir is [gc.OwnerKind.Heir].
func OwnerKind(client rest.Interface, keepAddresses bool, heir gc.FindHeir) gc.OwnerKind {
	return gc.OwnerKind{Name: identity.KindMachine, Find: virtualMachineFinder{client, keepAddresses}.findVirtualMachine, Heir: heir}
}

type virtualMachineFinder struct {
	client        rest.Interface
	keepAddresses bool
}

// findVirtualMachine looks up a virtual machine. It lists the pods before it reads KubeVirt's objects, so that a
// restart between the reads cannot cost the machine its address.
func (m virtualMachineFinder) findVirtualMachine(ctx context.Context, namespace, name string, withPods bool) (found gc.Owner, err error) {
	var pods []lease.Reference
	if withPods {
		pods, err = m.listLauncherPods(ctx, namespace, name, "")
	}
	for _, pod := range pods {
		found.Pods = append(found.Pods, pod.UID)
	}
	if len(pods) > 1 {
		pods, err = m.listLauncherPods(ctx, namespace, name, "status.phase!=Succeeded,status.phase!=Failed")
	}
	if err != nil {
		return gc.Owner{}, fmt.Errorf("list the pods of virtual machine %s/%s: %w", namespace, name, err)
	}
	if len(pods) == 1 {
		found.Current = pods[0]
	}
	if !m.keepAddresses {
		return found, nil
	}
	for _, kind := range []string{"virtualmachineinstances", "virtualmachines"} {
		if found.Wanted, err = m.isKubeVirtObjectAlive(ctx, kind, namespace, name); err != nil {
			return gc.Owner{}, fmt.Errorf("read %s %s/%s: %w", kind, namespace, name, err)
		}
		if found.Wanted {
			break
		}
	}
	return found, nil
}

func (m virtualMachineFinder) listLauncherPods(ctx context.Context, namespace, name, fieldSelector string) (pods []lease.Reference, err error) {
	list := func(ctx context.Context, o metav1.ListOptions) (*metav1.PartialObjectMetadataList, error) {
		page := &metav1.PartialObjectMetadataList{}
		request := m.client.Get().AbsPath("/api/v1/namespaces", namespace, "pods").SpecificallyVersionedParams(&o, metav1.ParameterCodec, metav1.SchemeGroupVersion)
		return page, readMetadata(ctx, request, "List", "", page)
	}
	_, err = bounded.List(ctx, list, metav1.ListOptions{LabelSelector: identity.LauncherSelector, FieldSelector: fieldSelector}, func(pod *metav1.PartialObjectMetadata) bool {
		if machine, ok := identity.VirtualMachineNameOf(pod); ok && machine == name {
			pods = append(pods, lease.Reference{Name: pod.Name, UID: string(pod.UID)})
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	return pods, nil
}

// isKubeVirtObjectAlive reports whether a KubeVirt object exists and is not being deleted.
func (m virtualMachineFinder) isKubeVirtObjectAlive(ctx context.Context, kind, namespace, name string) (bool, error) {
	if len(rest.IsValidPathSegmentName(name)) > 0 {
		// No object can have this name. An earlier version of Holdfast copied it from an owner reference.
		return false, nil
	}
	var object metav1.PartialObjectMetadata
	request := m.client.Get().AbsPath("/apis", identity.KubeVirtGroup, "v1").Namespace(namespace).Resource(kind).Name(name)
	err := readMetadata(ctx, request, "", name, &object)
	switch {
	case err == nil:
		return object.DeletionTimestamp == nil, nil
	case errors.Is(err, lease.ErrNotFound):
		return false, nil
	case !apierrors.IsNotFound(err):
		return true, err
	}
	// The API server does not serve the kind. That proves the object's absence only if the CRD is missing
	// too: an API server that is starting does not serve all kinds yet.
	definition := kind + "." + identity.KubeVirtGroup
	request = m.client.Get().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition)
	undefined := readMetadata(ctx, request, "", definition, &object)
	if errors.Is(undefined, lease.ErrNotFound) {
		return false, nil
	}
	return true, errors.Join(err, undefined)
}

// readMetadata fetches the metadata of a named object, or of a list, by a quorum read. It returns
// [lease.ErrNotFound] only if the API server's response names this very object as missing.
func readMetadata(ctx context.Context, request *rest.Request, kindSuffix, name string, into any) error {
	result := request.SetHeader("Accept", "application/json;as=PartialObjectMetadata"+kindSuffix+";g=meta.k8s.io;v=v1").Do(ctx)
	err := result.Error()
	if name != "" && cluster.IsObjectNotFound(err, name) {
		return fmt.Errorf("%w: %w", lease.ErrNotFound, err)
	}
	if err != nil {
		return err
	}
	raw, _ := result.Raw() // Its error is the one above.
	return json.Unmarshal(raw, into)
}
