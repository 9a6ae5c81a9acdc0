package reader

import (
	"testing"

	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
)

func TestWhyExpectsAnEmptyDefinitionToBeAdoptedUnlessAnotherControllerOwnsIt(t *testing.T) {
	var definition nadv1.NetworkAttachmentDefinition
	if !mayRenderOver(&definition, &v2beta1.SpiderMultusConfig{}, "{}") {
		t.Error("an empty definition is expected to stay")
	}
	definition.OwnerReferences = []metav1.OwnerReference{{Kind: "Fabric", Name: "red", Controller: new(true)}}
	if mayRenderOver(&definition, &v2beta1.SpiderMultusConfig{}, "{}") {
		t.Error("the definition of another controller is expected to be adopted")
	}
}
