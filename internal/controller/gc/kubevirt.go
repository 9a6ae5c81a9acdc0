package gc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/identity"
	"github.com/holdfast-ipam/holdfast/lease"
)

// Machine is the state of a virtual machine, by quorum reads.
type Machine struct {
	// Pods are the UIDs of the pods that run it, in whatever phase: two during a
	// migration, and those that have finished.
	Pods []string
	// Current is the only pod, or the only one that has not ended: KubeVirt leaves the pods of past
	// migrations. It is the zero value if there is no such pod.
	Current lease.Reference
	// Wanted is set while the VirtualMachineInstance exists and is not being deleted,
	// or a VirtualMachine of its name does, which creates it again.
	Wanted bool
}

// FindMachine returns a function that looks virtual machines up for a [Collector]. The
// client may be that of any API group. Of KubeVirt's objects it reads only metadata. If
// machines do not own their addresses (held), it reads only their pods.
func FindMachine(client rest.Interface, held bool) func(ctx context.Context, namespace, name string, withPods bool) (Machine, error) {
	return machines{client, held}.find
}

// holdClaimed pins the addresses that virtual machines have lost to IPAMClaims that outlive them. It is one
// update with the removal, so no other pod gets such an address in between.
func (c *Collector) holdClaimed(ctx context.Context, b *lease.Block, removed []lease.Pin) error {
	for _, p := range removed {
		if p.Identity.Kind != identity.KindMachine || c.IPAMClaims == nil {
			continue
		}
		holder, ok, err := c.IPAMClaims(ctx, p.Identity.Namespace, p.Addr)
		if err != nil {
			return err
		}
		if ok {
			b.Hold(p.Addr, holder)
		}
	}
	return nil
}

type machines struct {
	client rest.Interface
	held   bool
}

// find looks a machine up, its pods first, see [Collector.lookUp].
func (m machines) find(ctx context.Context, namespace, name string, withPods bool) (found Machine, err error) {
	var pods []lease.Reference
	if withPods {
		pods, err = m.pods(ctx, namespace, name, "")
	}
	for _, pod := range pods {
		found.Pods = append(found.Pods, pod.UID)
	}
	if len(pods) > 1 {
		pods, err = m.pods(ctx, namespace, name, "status.phase!=Succeeded,status.phase!=Failed")
	}
	if err != nil {
		return Machine{}, fmt.Errorf("list the pods of virtual machine %s/%s: %w", namespace, name, err)
	}
	if len(pods) == 1 {
		found.Current = pods[0]
	}
	if !m.held {
		return found, nil
	}
	for _, kind := range []string{"virtualmachineinstances", "virtualmachines"} {
		if found.Wanted, err = m.stays(ctx, kind, namespace, name); err != nil {
			return Machine{}, fmt.Errorf("read %s %s/%s: %w", kind, namespace, name, err)
		}
		if found.Wanted {
			break
		}
	}
	return found, nil
}

// pods returns the pods of a machine that a field selector selects.
func (m machines) pods(ctx context.Context, namespace, name, fields string) (pods []lease.Reference, err error) {
	var list metav1.PartialObjectMetadataList
	request := m.client.Get().AbsPath("/api/v1/namespaces", namespace, "pods").Param("labelSelector", identity.LauncherSelector).Param("fieldSelector", fields)
	if err := readMetadata(ctx, request, "List", "", &list); err != nil {
		return nil, err
	}
	for _, pod := range list.Items {
		if machine, ok := identity.MachineOf(&pod); ok && machine == name {
			pods = append(pods, lease.Reference{Name: pod.Name, UID: string(pod.UID)})
		}
	}
	return pods, nil
}

// stays reports whether an object of a kind exists and is not being deleted.
func (m machines) stays(ctx context.Context, kind, namespace, name string) (bool, error) {
	if len(rest.IsValidPathSegmentName(name)) > 0 {
		return false, nil // an earlier release has taken the name from an owner reference
	}
	var object metav1.PartialObjectMetadata
	err := readMetadata(ctx, m.client.Get().AbsPath("/apis", identity.KubeVirtGroup, "v1").Namespace(namespace).Resource(kind).Name(name), "", name, &object)
	if err == nil {
		return object.DeletionTimestamp == nil, nil
	}
	if errors.Is(err, lease.ErrNotFound) {
		return false, nil
	}
	if !apierrors.IsNotFound(err) {
		return true, err
	}
	// The API server does not serve the kind. That means that there is no object only
	// if the kind is not defined either: while it starts, it does not serve all kinds.
	definition := kind + "." + identity.KubeVirtGroup
	undefined := readMetadata(ctx, m.client.Get().AbsPath("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition), "", definition, &object)
	if errors.Is(undefined, lease.ErrNotFound) {
		return false, nil
	}
	return true, errors.Join(err, undefined)
}

// readMetadata is a quorum read of metadata, of an object by its name or of a list. The error is
// [lease.ErrNotFound] only if the API server says that there is no object of this very name.
func readMetadata(ctx context.Context, request *rest.Request, list, name string, into any) error {
	result := request.SetHeader("Accept", "application/json;as=PartialObjectMetadata"+list+";g=meta.k8s.io;v=v1").Do(ctx)
	err := result.Error()
	var status apierrors.APIStatus
	if apierrors.IsNotFound(err) && errors.As(err, &status) {
		d := status.Status().Details
		if d != nil && d.Name == name && name != "" && !apierrors.HasStatusCause(err, metav1.CauseTypeUnexpectedServerResponse) {
			return fmt.Errorf("%w: %w", lease.ErrNotFound, err)
		}
	}
	if err != nil {
		return err
	}
	raw, err := result.Raw()
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, into)
}
