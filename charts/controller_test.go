package charts_test

import (
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
)

func controllerClaims(t *testing.T, c *chart) {
	claim(t, "it has an account of its own", func(t *testing.T) {
		users := where(c.render(t).pods(), func(pod corev1.PodSpec) bool { return pod.ServiceAccountName == "holdfast-controller" })
		equal(t, "pods with the account holdfast-controller", users, []string{controller})
	})
	claim(t, "without a cluster to ask", func(t *testing.T) { schedulingClaims(t, c) })
	claim(t, "it and the jobs can be kept to trusted nodes", func(t *testing.T) {
		r := c.render(t, trustedNodes)
		trusted := where(r.pods(), func(pod corev1.PodSpec) bool { return pod.NodeSelector["trusted"] == "yes" })
		equal(t, "pods with the nodeSelector", trusted, []string{namedControllers, awaitJob, certificateJob})
	})
	claim(t, "it may read Cilium's ConfigMap elsewhere", func(t *testing.T) {
		r := c.render(t, "global.ciliumConfigMap=cilium/conf")
		equal(t, "ciliumConfigMap", r.conf(t).CiliumConfigMap, "cilium/conf")
		var readable []string
		for _, rule := range get[rbacv1.ClusterRole](t, r, "ClusterRole/holdfast-controller").Rules {
			if slices.Contains(rule.Resources, "configmaps") && slices.Contains(rule.Verbs, "get") {
				readable = append(readable, rule.ResourceNames...)
			}
		}
		equal(t, "ConfigMaps that it may get", readable, []string{"kubeadm-config", "kube-flannel-cfg", "conf"})
	})
}

type webhook struct {
	failurePolicy *admissionv1.FailurePolicyType
	caBundle      []byte
}

// webhooks returns the webhooks of both kinds, by keys such as mutating/spiderippools.holdfast.dev.
func (r release) webhooks() map[string]webhook {
	all := map[string]webhook{}
	for _, object := range r {
		switch object := object.(type) {
		case *admissionv1.MutatingWebhookConfiguration:
			for _, w := range object.Webhooks {
				all["mutating/"+w.Name] = webhook{w.FailurePolicy, w.ClientConfig.CABundle}
			}
		case *admissionv1.ValidatingWebhookConfiguration:
			for _, w := range object.Webhooks {
				all["validating/"+w.Name] = webhook{w.FailurePolicy, w.ClientConfig.CABundle}
			}
		}
	}
	return all
}

func webhookClaims(t *testing.T, c *chart) {
	claim(t, "the controller serves it", func(t *testing.T) {
		r := c.render(t)
		hasFlag(t, r.container(t, controller, "controller"), "--webhook-address", ":5722")
		equal(t, "containers with --webhook-address", flags("--webhook-address")(r), []string{controller + "/controller"})
	})
	claim(t, "API servers go on if it fails", func(t *testing.T) {
		policies := map[string]*admissionv1.FailurePolicyType{}
		for key, w := range c.render(t).webhooks() {
			policies[key] = w.failurePolicy
		}
		ignore := new(admissionv1.Ignore)
		equal(t, "failurePolicy", policies, map[string]*admissionv1.FailurePolicyType{
			"mutating/affinity.holdfast.dev":              ignore,
			"mutating/spiderippools.holdfast.dev":         ignore,
			"mutating/spidermultusconfigs.holdfast.dev":   ignore,
			"mutating/spiderreservedips.holdfast.dev":     ignore,
			"mutating/spidersubnets.holdfast.dev":         ignore,
			"validating/addresses.holdfast.dev":           ignore,
			"validating/deletions.networks.holdfast.dev":  ignore,
			"validating/workloads.holdfast.dev":           ignore,
			"validating/networkpolicies.holdfast.dev":     ignore,
			"validating/networks.holdfast.dev":            ignore,
			"validating/spiderippools.holdfast.dev":       ignore,
			"validating/spidermultusconfigs.holdfast.dev": ignore,
			"validating/spiderreservedips.holdfast.dev":   ignore,
			"validating/spidersubnets.holdfast.dev":       ignore,
		})
	})
	claim(t, "it gets no subnets while they are off", func(t *testing.T) {
		for key := range c.render(t, "ipam.spiderSubnet.enable=false").webhooks() {
			if strings.Contains(key, "spidersubnets") {
				t.Errorf("there is the webhook %s", key)
			}
		}
	})
	claim(t, "an upgrade leaves its certificate alone", func(t *testing.T) {
		bundles := func(r release) []string {
			return where(r.webhooks(), func(w webhook) bool { return w.caBundle != nil })
		}
		for _, kind := range []string{"MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"} {
			absent(t, bundles, c.render(t), literal(t,
				`{apiVersion: admissionregistration.k8s.io/v1, kind: `+kind+`, webhooks: [{clientConfig: {caBundle: eA==}}]}`))
		}
		absent(t, mentions(t, "tls.crt"), c.render(t), literal(t, `{apiVersion: v1, kind: Secret, data: {tls.crt: eA==}}`))
	})
	claim(t, "the node affinity of pods has a switch", func(t *testing.T) {
		off := c.render(t, "spiderpoolController.podNodeAffinity.enabled=false")
		absent(t, mentions(t, "affinity.holdfast.dev"), off, c.render(t))
		absent(t, mentions(t, "podNodeAffinity: true"), off, c.render(t))
	})
	claim(t, "the controller may delete pods only if it replaces them", func(t *testing.T) {
		for _, off := range []string{"spiderpoolController.podNodeAffinity.replacePods=false", "spiderpoolController.podNodeAffinity.enabled=false", "spiderpoolAgent.webhookPort=0"} {
			absent(t, mentions(t, "holdfast-placement"), c.render(t, off), c.render(t))
		}
	})
	claim(t, "port 0 leaves nothing of it", func(t *testing.T) {
		absent(t, mentions(t, "webhook"), c.render(t, "spiderpoolAgent.webhookPort=0"), c.render(t))
	})
}
