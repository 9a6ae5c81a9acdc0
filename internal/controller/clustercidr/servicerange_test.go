package clustercidr_test

import (
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/holdfast-ipam/holdfast/crds/spiderpool/v2beta1"
	"github.com/holdfast-ipam/holdfast/internal/kube/cluster"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// The cluster has neither kubeadm's ConfigMap nor a pod of the controller manager, like K3s and managed
// clusters. An API server before 1.33 has no ServiceCIDR either. The controller has the rights of the chart.
func TestServiceRangeIsFoundWithOnlyAnAPIServer(t *testing.T) {
	helm, kubectl := apitest.Program(t, "helm"), apitest.Program(t, "kubectl")
	config, kubeconfig := servers.Config(t), filepath.Join(t.TempDir(), "kubeconfig")
	if err := apitest.WriteKubeconfig(config, kubeconfig, "", rest.ImpersonationConfig{}); err != nil {
		t.Fatal(err)
	}
	install := exec.CommandContext(t.Context(), "sh", "-ec", `"$0" template holdfast ../../../charts/holdfast -n kube-system --validate \
		--no-hooks --set spiderpoolAgent.webhookPort=0 | "$1" create -f -`, helm, kubectl)
	install.Env = []string{"KUBECONFIG=" + kubeconfig, "HOME=" + t.TempDir()}
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	apitest.Check(t, apitest.AwaitRights(t.Context(), config))
	config.Impersonate.UserName = "system:serviceaccount:kube-system:" + apitest.ControllerAccount
	client := apitest.Must[*cluster.Client](t)(cluster.New(cluster.NewRESTConfig(config, "holdfast-test"), nil))
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { runDuty(t.Context(), t, client, 0) })
	apitest.Eventually(t, func() string {
		sc := apitest.Must[*v2beta1.SpiderCoordinator](t)(client.Kinds().Coordinators().Get(t.Context(), "default", metav1.GetOptions{}))
		if strings.Join(sc.Status.ServiceCIDR, ",") != serviceRange {
			return "the Service range is missing: " + sc.Status.Reason
		}
		return ""
	})
	services := apitest.Must[*kubernetes.Clientset](t)(kubernetes.NewForConfig(config)).CoreV1().Services("default")
	apitest.Eventually(t, func() string {
		service := &corev1.Service{GenerateName: "x-", Spec: corev1.ServiceSpec{Ports: []corev1.ServicePort{{Port: 1}}}}
		if _, err := services.Create(t.Context(), service, metav1.CreateOptions{}); err == nil || !strings.Contains(err.Error(), "forbidden") {
			return "the controller may create a Service"
		}
		return ""
	})
}
