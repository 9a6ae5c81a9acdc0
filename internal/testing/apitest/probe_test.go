package apitest_test

import (
	"fmt"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

func TestAwaitedRightsApplyToTheNextRequest(t *testing.T) {
	config := apitest.Start(t)
	bindings := kubernetes.NewForConfigOrDie(config).RbacV1().RoleBindings("default")
	for i := range 10 {
		user := rest.CopyConfig(config)
		user.Impersonate.UserName = fmt.Sprint("user-", i)
		pods := kubernetes.NewForConfigOrDie(user).CoreV1().Pods("default")
		binding := apitest.Must[*rbacv1.RoleBinding](t)(bindings.Create(t.Context(), &rbacv1.RoleBinding{
			GenerateName: "user-", RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: "cluster-admin"},
			Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: user.Impersonate.UserName}},
		}, metav1.CreateOptions{}))
		apitest.Check(t, apitest.AwaitRights(t.Context(), config))
		if _, err := pods.List(t.Context(), metav1.ListOptions{}); err != nil {
			t.Errorf("with a new binding: %v", err)
		}
		apitest.Check(t, bindings.Delete(t.Context(), binding.Name, metav1.DeleteOptions{}))
		apitest.Check(t, apitest.AwaitRights(t.Context(), config))
		if _, err := pods.List(t.Context(), metav1.ListOptions{}); !apierrors.IsForbidden(err) {
			t.Errorf("after the binding's deletion: %v", err)
		}
	}
}
