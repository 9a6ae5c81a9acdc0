package admission

import (
	"context"
	"slices"

	admissionv1 "k8s.io/api/admission/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

// mutations lists what is done to the requests at [PathMutate].
func (h *Handler) mutations() routes {
	return routes{
		{isPodCreation, h.injectNetworks},
		{writeOf("spiderippools"), defaulting(decoding(PoolDefaultsPatch), h.computeMembershipPatch, h.computeExportPatch)},
		{writeOf("spidersubnets"), defaulting(decoding(SubnetDefaultsPatch))},
		{writeOf("spiderreservedips"), defaulting(decoding(ReservedIPDefaultsPatch))},
		{writeOf("spidermultusconfigs"), defaulting(decoding(h.networkDefaultsPatch))},
		{isSpiderpoolCreateOrUpdate, defaulting(func([]byte) []Operation { return nil })},
	}
}

// validations lists what is done to the requests at [PathValidate]. Their objects have passed schema validation.
func (h *Handler) validations() routes {
	isControllerWrite := func(q *admissionv1.AdmissionRequest) bool {
		return writeOf("spiderippools")(q) && isFromPoolController(q)
	}
	return routes{
		{isPodOrStatefulSetRequest, judging(h.validateWorkload)},
		{isControllerWrite, validating(h.validateControllerWrite)},
		{writeOf("spiderippools"), validating(h.validatePool)},
		{deletionOf("spiderippools"), deleting(h.warnAboutPoolDeletion)},
		{writeOf("spidersubnets"), validating(h.validateSubnet)},
		{deletionOf("spidersubnets"), deleting(h.reviewSubnetDeletion)},
		{writeOf("spiderreservedips"), validating(h.validateReservedIP)},
		{writeOf("spidermultusconfigs"), validating(h.validateNetwork)},
		{isNetworkDeletion, deleting(h.warnAboutNetworkDeletion)},
		{requestFor("network-attachment-definitions"), validating(h.validateDefinition)},
		{requestFor("networkpolicies"), judging(h.warnAboutPolicy)},
	}
}

type matchFunc func(*admissionv1.AdmissionRequest) bool

// routes passes a request to the first entry that matches it, and allows any other request.
type routes []struct {
	matches matchFunc
	decide  decideFunc
}

func (all routes) decide(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
	for _, route := range all {
		if route.matches(q) {
			return route.decide(ctx, q)
		}
	}
	return &admissionv1.AdmissionResponse{Allowed: true}, nil
}

func requestFor(resource string) matchFunc {
	return func(q *admissionv1.AdmissionRequest) bool { return q.Resource.Resource == resource }
}

func writeOf(resource string) matchFunc {
	return func(q *admissionv1.AdmissionRequest) bool {
		return isSpiderpoolCreateOrUpdate(q) && q.Resource.Resource == resource
	}
}

// deletionOf matches the deletion of a single object. A request that deletes a collection carries no object, and is
// followed by one request per object.
func deletionOf(resource string) matchFunc {
	return func(q *admissionv1.AdmissionRequest) bool {
		return q.Operation == admissionv1.Delete && len(q.OldObject.Raw) > 0 &&
			q.Resource.Group == v2beta1.GroupVersion().Group && q.Resource.Resource == resource && q.SubResource == ""
	}
}

func isNetworkDeletion(q *admissionv1.AdmissionRequest) bool {
	isNetwork := q.Resource.Resource == "spidermultusconfigs" || q.Resource.Resource == "network-attachment-definitions"
	return isNetwork && q.Operation == admissionv1.Delete && len(q.OldObject.Raw) > 0
}

// isSpiderpoolCreateOrUpdate reports whether a request creates or updates an object of Spiderpool's API
// group. Status updates do not count, and always pass.
func isSpiderpoolCreateOrUpdate(q *admissionv1.AdmissionRequest) bool {
	isWrite := q.Operation == admissionv1.Create || q.Operation == admissionv1.Update
	return isWrite && q.Resource.Group == v2beta1.GroupVersion().Group && q.SubResource == ""
}

// defaultsFunc returns the defaults that an object in JSON lacks.
type defaultsFunc func(object []byte) []Operation

// patchFunc returns further changes of an object.
type patchFunc func(ctx context.Context, q *admissionv1.AdmissionRequest, object []byte) ([]Operation, error)

// defaulting respells an object's addresses, and adds its missing defaults.
func defaulting(defaults defaultsFunc, further ...patchFunc) decideFunc {
	return func(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
		object, restoring := restoreEdits(q.Object.Raw)
		respelled := respellRequest(q, object)
		if len(respelled.Errs) > 0 {
			return rejectionResponse(q, respelled.Errs), nil
		}
		operations := defaults(respelled.Object)
		for _, patch := range further {
			more, err := patch(ctx, q, respelled.Object)
			if err != nil {
				return nil, err
			}
			operations = append(operations, more...)
		}
		return responseWithPatch(&admissionv1.AdmissionResponse{Allowed: true, Warnings: respelled.Warnings}, slices.Concat(restoring, respelled.patch(), operations))
	}
}

// decoding gives no defaults to an object that cannot be decoded. The API server's schema refuses it, and names the field.
func decoding[T any](defaults func(*T) []Operation) defaultsFunc {
	return func(raw []byte) []Operation {
		object, err := decode[T](raw)
		if err != nil {
			return nil
		}
		return defaults(object)
	}
}

func judging(judge func(context.Context, *admissionv1.AdmissionRequest) (verdict, error)) decideFunc {
	return func(ctx context.Context, q *admissionv1.AdmissionRequest) (*admissionv1.AdmissionResponse, error) {
		v, err := judge(ctx, q)
		if len(v.errs) > 0 {
			return rejectionResponse(q, v.errs), err
		}
		return &admissionv1.AdmissionResponse{Allowed: true, Warnings: v.warnings}, err
	}
}

func validating[T any](validate func(ctx context.Context, is, was *T) (verdict, error)) decideFunc {
	return judging(func(ctx context.Context, q *admissionv1.AdmissionRequest) (verdict, error) {
		return decodeAndValidate(ctx, q, validate)
	})
}

// deleting judges the stored object of a request to delete it.
func deleting[T any](judge func(context.Context, *admissionv1.AdmissionRequest, *T) (verdict, error)) decideFunc {
	return judging(func(ctx context.Context, q *admissionv1.AdmissionRequest) (verdict, error) {
		stored, err := decode[T](q.OldObject.Raw)
		if err != nil {
			return verdict{}, err
		}
		return judge(ctx, q, stored)
	})
}

func isPodCreation(q *admissionv1.AdmissionRequest) bool {
	return q.Resource.Group == "" && q.Resource.Resource == "pods" && q.SubResource == "" && q.Operation == admissionv1.Create
}
