//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/netip"
	"os"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/holdfast-ipam/holdfast/internal/ipam/selection"
	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// KubeVirt's virt-operator, virt-api and virt-controller run on the cluster. virt-handler needs a hypervisor,
// so the scenario writes the status of machines, and the program e2e/kubevirt/machine calls
// KubeVirt's network code and plays the guest. A policy adds the references of ipam-extensions to pods.
const kubevirt = `
apiVersion: kubevirt.io/v1
kind: KubeVirt
metadata: {name: kubevirt, namespace: kubevirt}
spec:
  imagePullPolicy: Never
  infra: {replicas: 1}
  workloads: {nodePlacement: {nodeSelector: {e2e.holdfast.dev/hypervisor: "true"}}}
  configuration:
    developerConfiguration: {useEmulation: true}
    virtualMachineOptions: {disableSerialConsoleLog: {}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicy
metadata: {name: ipam-extensions}
spec:
  reinvocationPolicy: Never
  matchConstraints:
    objectSelector: {matchLabels: {claims: "true"}}
    resourceRules: [{apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [CREATE, UPDATE]}]
  matchConditions:
    - {name: lacks, expression: "!object.metadata.annotations['k8s.v1.cni.cncf.io/networks'].contains('ipam-claim-reference')"}
  mutations:
    - patchType: JSONPatch
      jsonPatch:
        expression: >-
          [JSONPatch{op: 'replace', path: '/metadata/annotations/k8s.v1.cni.cncf.io~1networks',
          value: object.metadata.annotations['k8s.v1.cni.cncf.io/networks'].replace('"interface"',
          '"ipam-claim-reference":"' + object.metadata.annotations['kubevirt.io/domain'] + '.lan","interface"')}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: MutatingAdmissionPolicyBinding
metadata: {name: ipam-extensions}
spec: {policyName: ipam-extensions}
---` + apitest.IPAMClaims

// installKubeVirt runs KubeVirt until the scenario ends.
func (s *scenario) installKubeVirt() {
	s.Helper()
	s.Cleanup(func() {
		if s.Failed() {
			s.diagnose()
			s.Log(s.shell(`kubectl -n kubevirt get pods; kubectl -n "$1" get vmi,vmim,ipamclaims -o yaml || true`, s.namespace))
		}
		s.shell(`kubectl -n "$1" delete vmim,vm,pods,ipamclaims --all --timeout 2m
			[[ -z ${KEEP_KUBEVIRT:-} ]] || exit 0
			kubectl delete --timeout 3m -f - <<<"$2"
			build/kubevirt/manifest none | kubectl delete -f -
			kubectl delete namespace kubevirt --wait=false`, s.namespace, kubevirt)
	})
	s.shell(`e2e/kubevirt/build
		kubectl create namespace kubevirt --dry-run=client -o yaml | kubectl apply -f -
		build/kubevirt/manifest holdfast-kubevirt:v1.8.0 | kubectl apply --server-side -f -
		kubectl -n kubevirt rollout status deployment/virt-operator --timeout 2m
		kubectl apply -f - <<<"$1"
		kubectl -n kubevirt wait --for create deployment/virt-controller --timeout 4m
		kubectl -n kubevirt rollout status deployment/virt-controller --timeout 2m`, kubevirt)
	for _, node := range s.workers() {
		s.offerMachines(node)
	}
}

// offerMachines gives a node the label and the devices that virt-handler would.
func (s *scenario) offerMachines(node string) {
	s.shell(`kubectl label --overwrite node "$1" kubevirt.io/schedulable=true cpu-model.node.kubevirt.io/Westmere=true machine-type.node.kubevirt.io/q35=true
		devices='{"devices.kubevirt.io/tun": "9", "devices.kubevirt.io/vhost-net": "9"}'
		kubectl patch node "$1" --subresource status --patch "{\"status\": {\"capacity\": $devices, \"allocatable\": $devices}}"`, node)
}

// card is an interface as the guest sees it.
type card struct {
	MAC        string
	IPv4, IPv6 netip.Prefix
	Gateway    netip.Addr
}

// machine is a VirtualMachine that runs.
type machine struct {
	*scenario
	name     string
	pod      corev1.Pod
	cards    map[string]card
	commands io.WriteCloser
	answers  *json.Decoder
}

// defineMachine creates a VirtualMachine. metadata and the lists are parts of its template.
func (s *scenario) defineMachine(name, metadata, networks, interfaces string) {
	s.Helper()
	manifest := fmt.Sprintf(`{apiVersion: kubevirt.io/v1, kind: VirtualMachine, metadata: {name: %s}, spec: {runStrategy: Always, template: {metadata: {%s},
		spec: {terminationGracePeriodSeconds: 0, networks: [%s], domain: {cpu: {model: Westmere}, memory: {guest: 64Mi}, devices: {interfaces: [%s]}}}}}}`,
		name, metadata, networks, interfaces)
	s.await(patience, "virt-api accepts the machine", func(context.Context) error { return s.kubectl("---\n"+manifest, "apply", "-f", "-") })
}

// field waits until a field of an object has a value that contains want, and returns the value.
func (s *scenario) field(object, path, want string) (value string) {
	s.Helper()
	s.await(patience, fmt.Sprintf("%s has %q in %s", object, want, path), func(ctx context.Context) (err error) {
		value, err = s.cluster.Kubectl(ctx, "", "get", object, "--namespace", s.namespace, "--output", "jsonpath={"+path+"}")
		if err == nil && (value == "" || !strings.Contains(value, want)) {
			err = fmt.Errorf("it has %q", value)
		}
		return err
	})
	return value
}

// boot starts the guest of a machine once virt-controller has handed its pod over.
func (s *scenario) boot(name string) *machine {
	s.Helper()
	m := &machine{scenario: s, name: name}
	s.field("vmi/"+name, ".status.phase", "Scheduled")
	cmd := s.cluster.Command(s.ctx, "unshare", "--net", "build/kubevirt/machine", s.field("vmi/"+name, "@", ""))
	log, err := os.CreateTemp(s.TempDir(), "")
	s.must(err)
	cmd.Stderr = log
	m.commands, err = cmd.StdinPipe()
	s.must(err)
	out, err := cmd.StdoutPipe()
	s.must(err)
	m.answers = json.NewDecoder(out)
	s.must(cmd.Start())
	s.Cleanup(func() {
		m.commands.Close()
		if err := cmd.Wait(); err != nil {
			s.Errorf("machine %s: %v: %s", name, err, s.shell(`tail -n 5 "$1"`, log.Name()))
		}
		log.Close()
	})
	m.pod = m.launcher("kubevirt.io/created-by=" + s.field("vmi/"+name, ".metadata.uid", ""))
	m.tell("prepare", &m.pod)
	m.tell("run", &m.pod)
	m.report(`{"status": {"phase": "Running", "selinuxContext": "none", "migrationMethod": "LiveMigration"}}`)
	return m
}

func (m *machine) launcher(selector string) corev1.Pod {
	m.Helper()
	pods, err := m.cluster.Pods(m.ctx, m.namespace, selector)
	if m.must(err); len(pods) != 1 {
		m.Fatalf("%d pods have the label %s", len(pods), selector)
	}
	return pods[0]
}

// tell sends a command about the network namespace of a pod to the program machine.
func (m *machine) tell(command string, pod *corev1.Pod) {
	m.Helper()
	path := m.shell(`sandbox=$(docker exec "$1" crictl pods --quiet --state Ready --label "io.kubernetes.pod.uid=$2")
		echo "/proc/$(docker inspect --format '{{.State.Pid}}' "$1")/root/proc/$(docker exec "$1" crictl inspectp "$sandbox" | jq .info.pid)/ns/net"`,
		pod.Spec.NodeName, string(pod.UID))
	_, err := fmt.Fprintln(m.commands, command, path)
	m.must(err)
	m.must(m.answers.Decode(&m.cards))
}

// report patches the machine's instance as virt-handler would. virt-api takes a status only from KubeVirt's accounts.
func (m *machine) report(patch string, args ...any) {
	m.Helper()
	m.must(m.kubectl("", "patch", "vmi", m.name, "--as", "system:serviceaccount:kubevirt:kubevirt-controller", "--type", "merge", "--patch", fmt.Sprintf(patch, args...)))
}

// migrate moves the machine to the other node, or fails to. copying is called while both pods are set up.
func (m *machine) migrate(name string, fails bool, copying func()) {
	m.Helper()
	m.must(m.kubectl(fmt.Sprintf(`{"apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstanceMigration", "metadata": {"name": %q}, "spec": {"vmiName": %q}}`, name, m.name), "create", "-f", "-"))
	m.field("vmim/"+name, ".status.phase", "PreparingTarget")
	target, now := m.launcher("kubevirt.io/migrationJobUID="+m.field("vmim/"+name, ".metadata.uid", "")), time.Now().UTC().Format(time.RFC3339)
	m.tell("prepare", &target)
	m.report(`{"status": {"migrationState": {"targetNodeAddress": %q, "startTimestamp": %q}}}`, target.Status.HostIP, now)
	m.field("vmim/"+name, ".status.phase", "Running")
	copying()
	left, phase := target, "Failed"
	if !fails {
		m.tell("run", &target)
		m.pod, left, phase = target, m.pod, "Succeeded"
	}
	m.report(`{"metadata": {"labels": {"kubevirt.io/nodeName": %q}}, "status": {"nodeName": %[1]q, "migrationState": {"completed": true, "failed": %t, "endTimestamp": %q}}}`,
		m.pod.Spec.NodeName, fails, now)
	m.field("vmim/"+name, ".status.phase", phase)
	// The launcher without a machine ends, and its pod stays.
	m.shell(`docker exec "$1" crictl ps --quiet --label "io.kubernetes.pod.uid=$2" | xargs -r docker exec "$1" crictl stop --timeout 5`, left.Spec.NodeName, string(left.UID))
}

// powerOff ends the guest, and waits until its instance is gone. end makes KubeVirt remove the instance.
func (m *machine) powerOff(end func()) {
	m.Helper()
	uid := m.field("vmi/"+m.name, ".metadata.uid", "")
	m.must(m.commands.Close())
	end()
	m.await(patience, "the instance is gone", func(ctx context.Context) error {
		all, err := m.cluster.Kubectl(ctx, "", "get", "vmi", "--namespace", m.namespace, "--output", "jsonpath={.items[*].metadata.uid}")
		if err == nil && strings.Contains(all, uid) {
			err = fmt.Errorf("%s is there", uid)
		}
		return err
	})
}

// isRecorded waits until endpoint and claims name the machine's pod and the addresses of its guest.
func (m *machine) isRecorded() {
	m.Helper()
	m.field("spiderendpoint/"+m.name, ".status.current.uid", string(m.pod.UID))
	for network, c := range m.cards {
		m.field("spiderendpoint/"+m.name, fmt.Sprintf(`.status.current.ips[?(@.interface==%q)].ipv4`, selection.KubeVirtInterfaceName(network)), c.IPv4.String())
		if claim := "ipamclaim/" + m.name + "." + network; m.pod.Labels["claims"] != "" {
			m.field(claim, ".status.ips[*]", c.IPv4.String()+" "+c.IPv6.String())
			m.field(claim, ".status.ownerPod.name", m.pod.Name)
		}
	}
}
