package apitest_test

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func hasTheSnapshot(t *testing.T, server *apitest.Server) {
	client, err := kubernetes.NewForConfig(server.Config())
	if err != nil {
		t.Fatal(err)
	}
	create := func(name string) string {
		made, err := client.CoreV1().Nodes().Create(t.Context(), &corev1.Node{Name: name}, metav1.CreateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		return made.ResourceVersion
	}
	create("before")
	snapshot, err := server.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	for i, bump := range []int64{0, 1_000_000} {
		after := create(fmt.Sprint("after-", i))
		if err := server.Restore(t.Context(), snapshot, bump); err != nil {
			t.Fatal(err)
		}
		if _, err := client.CoreV1().Nodes().Get(t.Context(), "before", metav1.GetOptions{}); err != nil {
			t.Errorf("bump %d: the object from before the snapshot is missing: %v", bump, err)
		}
		if _, err := client.CoreV1().Nodes().Get(t.Context(), fmt.Sprint("after-", i), metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			t.Errorf("bump %d: the object from after the snapshot is still there: %v", bump, err)
		}
		if next := create("next"); (len(next) > len(after)) != (bump > 0) {
			t.Errorf("bump %d: the version after %s is %s", bump, after, next)
		}
	}
}
