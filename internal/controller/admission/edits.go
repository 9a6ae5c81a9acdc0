package admission

import (
	"bytes"
	"encoding/json"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/kube/helmedits"
)

// restoreEdits returns an object with the administrator's edits that Helm's write would overwrite, and the
// JSON Patch that puts them back. A rollback thus never stores the older addresses of a pool, which
// validation would refuse while pods use the newer ones. Any other object is returned unchanged.
func restoreEdits(raw []byte) (restored []byte, patch []Operation) {
	if !bytes.Contains(raw, []byte(helmedits.PendingAnnotation)) {
		return raw, nil
	}
	var object unstructured.Unstructured
	if bounded.Object(raw, bounded.ReviewedValues, &object.Object) != nil || !helmedits.Restore(&object) {
		return raw, nil
	}
	restored, err := json.Marshal(object.Object)
	if err != nil {
		return raw, nil
	}
	return restored, []Operation{addOperation("/spec", object.Object["spec"]), addOperation("/metadata/annotations", object.GetAnnotations())}
}
