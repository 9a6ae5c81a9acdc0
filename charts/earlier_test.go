package charts_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/component-helpers/auth/rbac/validation"

	"github.com/holdfast-ipam/holdfast/internal/testing/compat"
)

// Helm changes what all nodes share at once, and the pods of agents and Multus follow node by node, or never with
// OnDelete. The controller is left out: it is replaced at once, and no pod start needs it.
func TestPodsFromBeforeAChangeOfAnyValueKeepWhatTheyUse(t *testing.T) {
	t.Parallel()
	c := openChart(t)
	const macvlanSpec = "multus.multusCNI.defaultCniSpec.cniType=macvlan"
	all := otherValues(t)
	// Some values have an effect only beside others. The prefixes select them.
	for _, base := range []struct{ values, prefixes []string }{
		{nil, []string{""}},
		{[]string{thickMultus, namedNetwork, macvlanSpec}, []string{"multus."}},
		{[]string{ownCNI, "cni.master=ens192"}, []string{"cni.", "multus.multusCNI.install=", "multus.multusCNI.defaultCniCRName="}},
		{[]string{ownCNI, "cni.master=ens192", noMultus}, []string{"cni."}},
	} {
		for _, value := range all {
			if !slices.ContainsFunc(base.prefixes, func(prefix string) bool { return strings.HasPrefix(value, prefix) }) {
				continue
			}
			claim(t, strings.Join(append(slices.Clone(base.values), value), ","), func(t *testing.T) {
				before, after := c.render(t, base.values...), c.render(t, append(slices.Clone(base.values), value)...)
				if value == "platform=openshift" { // A cluster does not stop being OpenShift.
					after = maps.Clone(after)
					delete(after, "RoleBinding/holdfast-scc")
				}
				for _, key := range []string{agent, multus} {
					if before[key] != nil && after[key] != nil && !reflect.DeepEqual(before.template(t, key), after.template(t, key)) {
						equal(t, "what "+key+" loses", before.losses(t, key, after), nil)
						equal(t, "what "+key+" loses on the way back", after.losses(t, key, before), nil)
					}
				}
			})
		}
	}
}

func TestPodsOfTheLastReleaseKeepWhatTheyUseIfAnUpgradeTurnsFeaturesOff(t *testing.T) {
	t.Parallel()
	c, dir := openChart(t), t.TempDir()
	unpack := exec.CommandContext(t.Context(), "sh", "-ec", `git -C .. archive "$0" charts/holdfast | tar -xC "$1"`, compat.Last(), dir)
	if said, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	last := &chart{helm: c.helm, dir: filepath.Join(dir, "charts", "holdfast")}
	equal(t, "what the thick Multus loses", last.render(t, thickMultus).losses(t, multus, c.render(t)), nil)
	equal(t, "what the agent loses", last.render(t).losses(t, agent, c.render(t)), nil)
}

// otherValues returns an argument of --set for each other choice that a value of the chart has, or for one example.
func otherValues(t *testing.T) (values []string) {
	type schema struct {
		Properties map[string]schema
		Enum       []any
	}
	examples := exampleValues()
	var walk func(path string, value any, s schema)
	walk = func(path string, value any, s schema) {
		if rests, ok := examples[path]; ok {
			for _, rest := range rests {
				values = append(values, path+rest)
			}
			return
		}
		choices := s.Enum
		switch value := value.(type) {
		case map[string]any:
			for key, below := range value {
				if s.Properties != nil { // The chart only copies the others, such as resources and labels.
					walk(strings.TrimPrefix(path+"."+key, "."), below, s.Properties[key])
				}
			}
		case bool:
			choices = []any{!value}
		case float64:
			choices = []any{value + 100}
		case string:
			if choices == nil {
				choices = []any{value + "other"}
			}
		case []any:
			choices = []any{"{other}"}
		}
		for _, choice := range choices {
			if !reflect.DeepEqual(choice, value) {
				values = append(values, fmt.Sprintf("%s=%v", path, choice))
			}
		}
	}
	walk("", readYAML[map[string]any](t, "holdfast/values.yaml"), readYAML[schema](t, "holdfast/values.schema.json"))
	slices.Sort(values)
	return values
}

// exampleValues has what follows the name of a value in --set, where the chart would refuse what otherValues makes up,
// or where the default is a choice too.
func exampleValues() map[string][]string {
	return map[string][]string{
		"clusterDefaultPool":          {strings.TrimPrefix(poolV4, "clusterDefaultPool") + "," + poolV6},
		"cni.confName":                {"=05-other.conflist"},
		"cni.extraPlugins":            {"[0].type=sbr"},
		"cni.install":                 {"=true", "=false"},
		"coordinator.hijackCIDR":      {"={10.7.0.0/16}"},
		"coordinator.policyRoutes":    {"[0].dst=10.7.0.0/16,coordinator.policyRoutes[0].gw=10.6.0.2"},
		"coordinator.vethLinkAddress": {"=169.254.100.2"},
		"flowControl.otherAccounts":   {"={other/other}"},
		"spiderpoolAgent.restartSandboxes.runtimeSocketHostPath": {"=/run/other/other.sock"},
		"ipam.conflictRest":                        {"=20m"},
		"ipam.coolDown":                            {"=10s"},
		"ipam.gc.enabled":                          nil,
		"ipam.holdDown":                            {"=10m"},
		"ipam.spiderSubnet.autoPool.owners":        {"=null"},
		"ipam.stableOwners":                        {"[0].apiVersion=v1,ipam.stableOwners[0].kind=ConfigMap"},
		"multus.multusCNI.daemon.pluginHostPaths":  {"={/other}"},
		"multus.multusCNI.daemon.programHostPaths": {"={/other}"},
		"multus.multusCNI.defaultCniCRName":        {"=other", "="},
		"multus.multusCNI.defaultCniSpec":          {".cniType=ipvlan"},
		"spiderpoolAgent.maxUnavailable":           {"=3"},
		"spiderpoolAgent.tolerations":              {"[0].key=other"},
		"spiderpoolController.tolerations":         {"[0].key=other"},
	}
}

func (r release) template(t *testing.T, key string) corev1.PodTemplateSpec {
	t.Helper()
	return get[appsv1.DaemonSet](t, r, key).Spec.Template
}

// losses describes what the pods of a DaemonSet of this release use, and lack once the next release is applied.
func (r release) losses(t *testing.T, key string, next release) (lost []string) {
	t.Helper()
	pod := r.template(t, key)
	account := pod.Spec.ServiceAccountName
	had, has := r.rightsOf(t, account), next.rightsOf(t, account)
	for namespace, rules := range had {
		_, uncovered := validation.Covers(slices.Concat(has[""], has[namespace]), rules)
		for _, rule := range uncovered {
			lost = append(lost, fmt.Sprintf("the right to %s %s in %q", rule.Verbs, rule.Resources, namespace))
		}
	}
	accounts := []string{account}
	if key == multus { // The plugin on the node has an account of its own.
		accounts = append(accounts, flag(r.container(t, key, "config"), "--account")...)
	}
	for _, account := range accounts {
		for _, object := range r.objectsOf(account) {
			if !slices.Contains(next.objectsOf(account), object) {
				lost = append(lost, object+" of "+account)
			}
		}
	}
	files, missing := r.filesOf(pod)
	filesThen, missingThen := next.filesOf(pod)
	lost = slices.Concat(lost, missing, missingThen)
	for name := range files {
		if _, ok := filesThen[name]; !ok {
			lost = append(lost, "the file "+name)
		}
	}
	// Multus reads the name of its default network only at its start.
	var conf multusFile
	if json.Unmarshal([]byte(files["00-multus.conf"]), &conf) == nil {
		network := "SpiderMultusConfig/" + conf.ClusterNetwork
		if r[network] != nil && next[network] == nil && r[network].GetAnnotations()["helm.sh/resource-policy"] != "keep" {
			lost = append(lost, network)
		}
	}
	return lost
}

// rightsOf returns an account's rules by namespace, and under "" those for the whole cluster. A role of Kubernetes
// counts as one rule with its name.
func (r release) rightsOf(t *testing.T, account string) map[string][]rbacv1.PolicyRule {
	t.Helper()
	rights := map[string][]rbacv1.PolicyRule{}
	for _, object := range r {
		var binding rbacv1.RoleBinding
		switch object := object.(type) {
		case *rbacv1.RoleBinding:
			binding = *object
		case *rbacv1.ClusterRoleBinding:
			binding = rbacv1.RoleBinding{Subjects: object.Subjects, RoleRef: object.RoleRef}
		}
		if !slices.ContainsFunc(binding.Subjects, func(s rbacv1.Subject) bool { return s.Name == account }) {
			continue
		}
		rules := []rbacv1.PolicyRule{{APIGroups: []string{""}, Verbs: []string{"use"}, Resources: []string{binding.RoleRef.Name}}}
		switch role := r[binding.RoleRef.Kind+"/"+binding.RoleRef.Name].(type) {
		case *rbacv1.Role:
			rules = role.Rules
		case *rbacv1.ClusterRole:
			rules = role.Rules
		}
		rights[binding.Namespace] = append(rights[binding.Namespace], rules...)
	}
	if len(rights) == 0 {
		t.Fatalf("account %s has no rights", account)
	}
	return rights
}

// objectsOf returns an account's own object, the admission policies that judge it, and its flow schemas.
func (r release) objectsOf(account string) []string {
	return slices.DeleteFunc(r.keys(""), func(key string) bool {
		switch object := r[key].(type) {
		case *corev1.ServiceAccount:
			return object.Name != account
		case *admissionv1.ValidatingAdmissionPolicy:
			isBound := r["ValidatingAdmissionPolicyBinding/"+object.Name] != nil
			return !isBound || !strings.Contains(fmt.Sprint(object.Spec.MatchConditions), ":"+account+"'")
		case *flowcontrolv1.FlowSchema:
			return !slices.ContainsFunc(object.Spec.Rules[0].Subjects, func(s flowcontrolv1.Subject) bool { return s.ServiceAccount.Name == account })
		}
		return true
	})
}

// filesOf returns the files that a kubelet gives a pod beside this release, and the objects without which it does not
// start the pod.
func (r release) filesOf(pod corev1.PodTemplateSpec) (files map[string]string, missing []string) {
	files = map[string]string{}
	mount := func(key string, isOptional *bool) {
		if configMap, ok := r[key].(*corev1.ConfigMap); ok {
			maps.Copy(files, configMap.Data)
		}
		isKubernetes, isNeeded := key == "ConfigMap/kube-root-ca.crt", isOptional == nil || !*isOptional
		if r[key] == nil && isNeeded && !isKubernetes {
			missing = append(missing, key)
		}
	}
	for _, volume := range pod.Spec.Volumes {
		switch {
		case volume.ConfigMap != nil:
			mount("ConfigMap/"+volume.ConfigMap.Name, volume.ConfigMap.Optional)
		case volume.Secret != nil:
			mount("Secret/"+volume.Secret.SecretName, volume.Secret.Optional)
		case volume.Projected != nil:
			for _, source := range volume.Projected.Sources {
				switch {
				case source.ConfigMap != nil:
					mount("ConfigMap/"+source.ConfigMap.Name, source.ConfigMap.Optional)
				case source.Secret != nil:
					mount("Secret/"+source.Secret.Name, source.Secret.Optional)
				case source.DownwardAPI != nil:
					for _, item := range source.DownwardAPI.Items {
						annotation := strings.TrimSuffix(strings.TrimPrefix(item.FieldRef.FieldPath, "metadata.annotations['"), "']")
						if text, ok := pod.Annotations[annotation]; ok {
							files[item.Path] = text
						}
					}
				}
			}
		}
	}
	return files, missing
}

// Users of the plain manifest have no other place for their settings.
func TestEditOfTheConfigMapHasPrecedenceOverAPodsOwnCopy(t *testing.T) {
	t.Parallel()
	r := openChart(t).render(t)
	edited := literal(t, "{apiVersion: v1, kind: ConfigMap, metadata: {name: spiderpool-conf}, data: {conf.yml: edited}}")
	files, _ := edited.filesOf(r.template(t, agent))
	equal(t, "conf.yml", files["conf.yml"], "edited")
	equal(t, "settings.yml", files["settings.yml"], get[corev1.ConfigMap](t, r, agentConfig).Data["settings.yml"])
}
