// Manifest prints the objects that install virt-operator in the namespace kubevirt. Its argument is
// one image with all of KubeVirt's programs.
package main

import (
	"encoding/json"
	"log"
	"os"

	corev1 "k8s.io/api/core/v1"
	"kubevirt.io/kubevirt/pkg/virt-operator/resource/generate/components"
	"kubevirt.io/kubevirt/pkg/virt-operator/resource/generate/rbac"
)

const namespace, version = "kubevirt", "v1.8.0"

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: manifest IMAGE")
	}
	image := os.Args[1]
	definition, err := components.NewKubeVirtCrd()
	if err != nil {
		log.Fatal(err)
	}
	operator := components.NewOperatorDeployment(namespace, "", "", version, "2", version, "",
		image, image, image, image, image, image, image, image, image, image, image, image, image, corev1.PullNever)
	operator.Spec.Replicas = new(int32(1))
	items := append(rbac.GetAllOperator(namespace), definition, components.NewKubeVirtPriorityClassCR(), operator)
	if err := json.NewEncoder(os.Stdout).Encode(map[string]any{"apiVersion": "v1", "kind": "List", "items": items}); err != nil {
		log.Fatal(err)
	}
}
