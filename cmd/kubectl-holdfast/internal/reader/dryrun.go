package reader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/cmd/kubectl-holdfast/internal/manifest"
	"github.com/holdfast-ipam/holdfast/internal/controller/admission"
	"github.com/holdfast-ipam/holdfast/internal/ipam/forecast"
)

// DryRun asks the API server whether it would accept each object of the files. It writes nothing. A refusal
// becomes a fault of the object. An object that the API server cannot judge gets a note in the files.
func (r *Reader) DryRun(ctx context.Context, files *manifest.Files) error {
	objects, _ := manifest.Accepted[metav1.Object](files)
	unchecked := make([]string, len(objects))
	var calls []func() error
	for i, o := range objects {
		calls = append(calls, func() (err error) {
			unchecked[i], err = r.dryRunObject(ctx, files, o)
			return err
		})
	}
	if err := runParallel(calls...); err != nil {
		return err
	}
	byReason := map[string][]*manifest.Object{}
	for i, reason := range unchecked {
		dropWarningsAboutOwnPools(files, objects[i])
		if reason != "" && len(objects[i].Faults) == 0 {
			byReason[reason] = append(byReason[reason], objects[i])
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		what := byReason[reason][0].String()
		if more := len(byReason[reason]) - 1; more > 0 {
			what += fmt.Sprintf(" and %d more", more)
		}
		files.Notes = append(files.Notes, fmt.Sprintf("the API server has not fully checked %s: %s", what, reason))
	}
	return nil
}

// dryRunObject sends the request that `kubectl apply` would send, as a dry run. The result unchecked says why
// the API server gave no verdict.
func (r *Reader) dryRunObject(ctx context.Context, files *manifest.Files, o *manifest.Object) (unchecked string, err error) {
	if o.Kind.Resource == "" {
		return "no dry run is made for workloads of other projects", nil
	}
	if len(rest.IsValidPathSegmentName(o.Name))+len(rest.IsValidPathSegmentName(o.Namespace)) > 0 {
		return "", nil // No URL can have this name, and the local rules refuse it.
	}
	var stored []byte
	if o.Name != "" {
		stored, err = sendRequest(ctx, addressKind(r.kube.REST().Get(), o, o.Namespace).Name(o.Name))
		if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsForbidden(err) {
			return "", r.explainAPIError(o.String(), err)
		}
	}
	var result []byte
	if stored == nil {
		result, err = r.dryRunCreation(ctx, o, o.Namespace)
	} else {
		patchType, patch, failed := o.MergeInto(stored)
		if failed != nil {
			o.Refuse("it cannot be merged into the cluster's object: %v", failed)
			return "", nil
		}
		result, err = sendDryRun(ctx, o, addressKind(r.kube.REST().Patch(patchType), o, o.Namespace).Name(o.Name).Body(patch))
	}
	if err != nil {
		return r.interpretRefusal(ctx, files, o, err)
	}
	if o.Kind.Kind == "Pod" {
		return "", nil // The webhook derives a pod's defaults from the cluster's pools, which the files may change.
	}
	return "", o.Adopt(result)
}

func (r *Reader) dryRunCreation(ctx context.Context, o *manifest.Object, namespace string) ([]byte, error) {
	body, err := o.CreationRequest()
	if err != nil {
		return nil, err
	}
	return sendDryRun(ctx, o, addressKind(r.kube.REST().Post(), o, namespace).SetHeader("Content-Type", "application/json").Body(body))
}

// addressKind directs a request to the objects of o's kind in a namespace.
func addressKind(request *rest.Request, o *manifest.Object, namespace string) *rest.Request {
	prefix := "/apis"
	if o.Kind.Group == "" {
		prefix = "/api"
	}
	return request.AbsPath(prefix, o.Kind.Group, o.Kind.Version).NamespaceIfScoped(namespace, !o.Kind.ClusterScoped).Resource(o.Kind.Resource)
}

// sendDryRun sends a request as a dry run, and records the API server's warnings in the object.
func sendDryRun(ctx context.Context, o *manifest.Object, request *rest.Request) ([]byte, error) {
	request.WarningHandler(warningsOf{o})
	return sendRequest(ctx, request.Param("dryRun", metav1.DryRunAll).Param("fieldValidation", metav1.FieldValidationStrict))
}

type warningsOf struct{ *manifest.Object }

// HandleWarningHeader records a warning without the name of the policy that has caused it.
func (o warningsOf) HandleWarningHeader(_ int, _, text string) {
	if policy, rest, ok := strings.Cut(text, "': "); ok && strings.HasPrefix(policy, policyWarningPrefix) {
		text = rest
	}
	if !slices.Contains(o.Warnings, text) {
		o.Warnings = append(o.Warnings, text)
	}
}

// policyWarningPrefix begins the warnings of Holdfast's admission policies.
const policyWarningPrefix = "Validation failed for ValidatingAdmissionPolicy 'holdfast"

// dropWarningsAboutOwnPools drops the warnings about a missing pool that the files define. A dry run has not created it.
func dropWarningsAboutOwnPools(files *manifest.Files, o *manifest.Object) {
	missing := regexp.MustCompile(` names (.*), and there is no such pool yet`)
	isDefined := func(pattern string) bool {
		return slices.ContainsFunc(files.Objects, func(other *manifest.Object) bool {
			matches, _ := path.Match(strings.TrimSuffix(pattern, ","), other.Name)
			return matches && other.Kind.Kind == "SpiderIPPool"
		})
	}
	o.Warnings = slices.DeleteFunc(o.Warnings, func(text string) bool {
		named := missing.FindStringSubmatch(text)
		return named != nil && slices.ContainsFunc(strings.Fields(named[1]), isDefined)
	})
}

// dropForecasts drops the webhook's warnings about workloads, because it has not seen the other objects of the files. A
// user who may not read the pools or the settings keeps those that are not among known, unless the files have networks or pools.
func dropForecasts(files *manifest.Files, known []forecast.Finding, seesLess bool) {
	hasOwn := slices.ContainsFunc(files.Objects, func(o *manifest.Object) bool {
		return strings.HasPrefix(o.Kind.Kind, "Spider") || o.Kind.Kind == "NetworkAttachmentDefinition"
	})
	for _, o := range files.Objects {
		o.Warnings = slices.DeleteFunc(o.Warnings, func(text string) bool {
			isKnown := slices.ContainsFunc(known, func(f forecast.Finding) bool { return strings.Contains(text, f.Cause) })
			return strings.HasPrefix(text, admission.ForecastPrefix) && (!seesLess || hasOwn || isKnown)
		})
	}
}

// isForecastNoAddress reports whether the webhook has warned that a pod of the object gets no address. A warning is only text.
func isForecastNoAddress(o *manifest.Object) bool {
	return slices.ContainsFunc(o.Warnings, func(text string) bool {
		sentence, isForecast := strings.CutPrefix(text, admission.ForecastPrefix)
		return isForecast && forecast.SaysNoAddress(sentence)
	})
}

// sendRequest returns the body of the response, which is nil after an error.
func sendRequest(ctx context.Context, request *rest.Request) ([]byte, error) {
	result := request.Do(ctx)
	if err := result.Error(); err != nil {
		return nil, err
	}
	return result.Raw()
}

// interpretRefusal records the error of a dry run as faults of the object, unless the error says nothing about
// the object. It then returns the reason as unchecked.
func (r *Reader) interpretRefusal(ctx context.Context, files *manifest.Files, o *manifest.Object, err error) (unchecked string, _ error) {
	refusal, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || apierrors.IsUnauthorized(err) {
		return "", r.explainAPIError(o.String(), err)
	}
	status := refusal.Status()
	lacksRight := strings.Contains(status.Message, "cannot create resource") || strings.Contains(status.Message, "cannot patch resource")
	switch {
	case apierrors.IsForbidden(err) && lacksRight:
		return "a dry run needs the right to create or patch the object", nil
	case apierrors.IsAlreadyExists(err):
		return "you may not read the cluster's object of that name", nil
	case apierrors.IsNotFound(err) && isUnknownKind(err):
		definitions := schema.GroupKind{Group: "apiextensions.k8s.io", Kind: "CustomResourceDefinition"}
		if files.Find(definitions, "", o.Kind.Resource+"."+o.Kind.Group) != nil {
			return "its kind is not installed yet", nil
		}
		o.Refuse("kind: the cluster has no such kind: install its CustomResourceDefinition")
	case apierrors.IsNotFound(err) && status.Details.Kind == "namespaces":
		if files.Find(schema.GroupKind{Kind: "Namespace"}, "", o.Namespace) == nil {
			o.Refuse("metadata.namespace: there is no namespace %s: create it, or add it to the files", o.Namespace)
		}
		r.validateInDefaultNamespace(ctx, o)
		return "its namespace does not exist yet", nil
	case apierrors.IsForbidden(err) && isAboutPodPrerequisite(files, o, status.Message):
		r.validateInDefaultNamespace(ctx, o)
		return "it needs another object of the files", nil
	case status.Code >= http.StatusInternalServerError, apierrors.IsTooManyRequests(err), strings.Contains(status.Message, "does not support dry run"):
		return collapseWhitespace(status.Message), nil
	case apierrors.IsInvalid(err) && missedRespelling(o) != "":
		o.Refuse("Holdfast's webhook has timed out or is off, and without it the API server takes addresses only in their stored form: "+
			"try again, and see kubectl holdfast status if this lasts. %s", missedRespelling(o))
	default:
		recordRefusal(files, o, &status)
		return "a dry run does not see how the files change other pools and subnets", nil
	}
	return "", nil
}

// missedRespelling returns the first warning of the webhook about the addresses of an object, if the dry run has not got it.
func missedRespelling(o *manifest.Object) string {
	if r := o.Respell(); len(r.Errs) == 0 && len(r.Warnings) > 0 && !slices.Contains(o.Warnings, r.Warnings[0]) {
		return r.Warnings[0]
	}
	return ""
}

// validateInDefaultNamespace finds the invalid fields of an object that cannot be tried in its own namespace
// yet. Only the schema and the warnings about annotations are the same in all namespaces, so the verdicts of webhooks
// and policies are ignored.
func (r *Reader) validateInDefaultNamespace(ctx context.Context, o *manifest.Object) {
	_, err := r.dryRunCreation(ctx, o, metav1.NamespaceDefault)
	o.Warnings = slices.DeleteFunc(o.Warnings, func(text string) bool {
		return !strings.Contains(text, "annotation") || strings.HasPrefix(text, admission.ForecastPrefix)
	})
	refusal, ok := errors.AsType[*apierrors.StatusError](err)
	if !ok || !apierrors.IsInvalid(err) || strings.HasPrefix(refusal.Error(), "admission webhook") {
		return
	}
	o.Faults = append(o.Faults, describeInvalidFields(&refusal.ErrStatus)...)
}

// isAboutPodPrerequisite reports whether a pod was refused for the lack of an object that the files define.
func isAboutPodPrerequisite(files *manifest.Files, o *manifest.Object, message string) bool {
	pod, ok := o.Value.(*corev1.Pod)
	if !ok {
		return false
	}
	isDefined := func(group, kind, namespace, name string) bool {
		isNamed := strings.Contains(strings.ToLower(message), strings.ToLower(kind))
		return isNamed && files.Find(schema.GroupKind{Group: group, Kind: kind}, namespace, name) != nil
	}
	//lint:ignore SA1019 A file may still have the former name, which the API server accepts.
	return isDefined("", "ServiceAccount", o.Namespace, cmp.Or(pod.Spec.ServiceAccountName, pod.Spec.DeprecatedServiceAccount)) ||
		isDefined("scheduling.k8s.io", "PriorityClass", "", pod.Spec.PriorityClassName) ||
		isDefined("node.k8s.io", "RuntimeClass", "", *cmp.Or(pod.Spec.RuntimeClassName, new("")))
}

// recordRefusal records the reasons of a refusal as faults. It leaves out a conflict with another pool or subnet
// of the files, because the webhook has seen only that object's stored version.
func recordRefusal(files *manifest.Files, o *manifest.Object, status *metav1.Status) {
	faults := describeInvalidFields(status)
	if len(faults) == 0 {
		faults = []string{collapseWhitespace(status.Message)}
	}
	other := regexp.MustCompile(`(?:also in|overlaps subnet \S+ of) pool "([^"]+)"|pool "([^"]+)" has .* would lack|of SpiderSubnet "([^"]+)"`)
	for _, fault := range faults {
		named := other.FindStringSubmatch(fault)
		if named == nil || cmp.Or(files.Find(spiderKind("SpiderIPPool"), "", named[1]+named[2]), files.Find(spiderKind("SpiderSubnet"), "", named[3])) == nil {
			o.Refuse("%s", fault)
		}
	}
}

// describeInvalidFields returns a message for each cause of a refusal that names a field.
func describeInvalidFields(status *metav1.Status) (faults []string) {
	for _, cause := range cmp.Or(status.Details, &metav1.StatusDetails{}).Causes {
		if cause.Field != "" && cause.Field != "<nil>" {
			faults = append(faults, cause.Field+": "+collapseWhitespace(cause.Message))
		}
	}
	return faults
}
