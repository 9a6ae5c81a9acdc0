# shellcheck shell=bash
# The checks of tools/verify. Each prints the mistakes it finds and nothing else.

go_files() { git ls-files --cached --others --exclude-standard -- '*.go' | while read -r f; do [[ ! -f $f ]] || echo "$f"; done; }

check_gofmt() {
  go_files | xargs --no-run-if-empty gofmt -s -l | sed 's/$/: run gofmt -s -w on it/'
}

# The scenarios on a cluster are behind a build tag.
check_vet() { go vet -tags e2e ./...; }

check_vet_tools() { go -C tools vet ./... && go -C kind/test vet ./...; }

check_staticcheck() {
  "$BIN/staticcheck" -tags e2e ./... && (cd tools && "$BIN/staticcheck" ./...)
}

check_tidy() { go mod tidy -diff && go -C tools mod tidy -diff && go -C kind/test mod tidy -diff && go -C kind/programs mod tidy -diff; }

check_versions() { go -C tools run ./align ..; }

# forbid PACKAGES REGEXP WHY: none of the packages depends on one that matches.
forbid() {
  local packages=$1 forbidden=$2 why=$3 package found deps
  for package in $(go list "$packages"); do
    deps=$(go list -deps "$package") || return
    found=$(grep -E "$forbidden" <<<"$deps" | tr '\n' ' ')
    [[ -z $found ]] || echo "$package depends on $found: $why"
  done
}

# The tree of imports (CONTRIBUTING.md).
check_imports() {
  local kubernetes='^(k8s\.io|sigs\.k8s\.io)/'
  forbid ./cni/... "$kubernetes|^$MODULE/(lease|crds|agent)(/|$)" 'the plugins start for every pod, and know only the socket'
  forbid ./cmd/holdfast-cni "$kubernetes|^$MODULE/(lease|crds|agent)(/|$)" 'the plugins start for every pod, and know only the socket'
  forbid ./cmd/holdfast-cni '^(net/http|crypto/tls)$' 'it is more than a quarter of the time a plugin takes: see cni/http.go'
  forbid ./lease/... "$kubernetes|^$MODULE/(cni|crds|agent)(/|$)" 'the protocol knows no Kubernetes'
  forbid ./crds/... "^$MODULE/(cni|lease|agent)(/|$)" 'the API types know nothing of who uses them'
  forbid ./cmd/holdfast-agent "^$MODULE/(agent$|internal/(controller|jobs)(/|$))" 'every node has an agent, and needs no controller and no job'
  forbid ./cmd/holdfast-agent '^(text|html)/template$' 'a program with templates keeps every method of every type, which is a third of an agent'"'"'s memory'
  forbid ./cmd/holdfast-agent '^k8s.io/client-go/kubernetes(/|$)' 'the clientset has the types of every kind there is, a quarter of an agent: use internal/kube'
  forbid ./cmd/holdfast-agent '^(github.com/spf13/cobra|k8s.io/cli-runtime)(/|$)' 'they are for the operator'"'"'s machine'
  forbid ./internal/... "^$MODULE/agent(/|$)" 'agent/ has what runs in the agent alone, and internal/ is the layer below it'
  forbid ./agent/... "^$MODULE/(cmd|e2e)(/|$)" 'cmd starts the agent, and e2e looks at it from outside'
}

# The releases whose Go API every later one keeps.
RELEASES=internal/compat/releases.txt

# Programs that import a package of any release compile with this tree, and each new name has a reason.
# The trees of the releases get the libraries of this one, which are compiled already.
check_api() {
  local release trees status=0
  trees=$(mktemp -d)
  for release in $(<"$RELEASES"); do
    mkdir "$trees/$release"
    if git cat-file -e "$release^{commit}" 2>/dev/null; then
      git archive "$release" | tar --extract --directory "$trees/$release" && cp go.mod go.sum "$trees/$release"
    else
      echo "release $release is not in this checkout: git fetch --unshallow --tags"
      status=1
    fi
  done
  ((status)) || { go -C tools build -o "$BIN/api" ./api && "$BIN/api" internal/compat/added.txt . "$trees"/*; } || status=1
  rm -rf "$trees"
  return $status
}

# A release that the list lacks would be compared with nothing.
check_releases() {
  local tag
  for tag in $(git tag --list 'v[0-9]*' --merged HEAD --no-contains HEAD); do
    xargs -I{} git rev-parse '{}^{commit}' <"$RELEASES" | grep -x "$(git rev-parse "$tag^{commit}")" >/dev/null ||
      echo "release $tag is not in $RELEASES"
  done
}

# Package lease, the core, reads no clock, writes no log and touches nothing
# outside of memory. Its callers do.
check_purity() {
  local package=$MODULE/lease impure file
  impure=$(go list -f '{{join .Imports "\n"}}' "$package" | grep -xE 'os|os/.*|net|net/http|log|log/.*|syscall|io/fs|math/rand.*' | tr '\n' ' ')
  [[ -z $impure ]] || echo "$package imports $impure"
  for file in $(go list -f '{{range .GoFiles}}{{$.Dir}}/{{.}} {{end}}' "$package"); do
    grep -HnE '\btime\.(Now|Since|Until|Sleep|After|AfterFunc|Tick|NewTimer|NewTicker)\(' "$file"
  done
  return 0
}

# generated_files lists what `make generate` writes.
generated_files() {
  git ls-files --cached --others --exclude-standard -- crds/yaml charts/holdfast/crds docs/api.md docs/settings.md '*zz_generated*'
}

# Generates in a copy of the tree, so that the tree itself is only looked at.
check_generated() {
  local copy status=0
  copy=$(mktemp -d)
  git ls-files -z --cached --others --exclude-standard | tar --create --null --files-from - --ignore-failed-read 2>/dev/null | tar --extract --directory "$copy"
  git -C "$copy" init --quiet
  if make --no-print-directory -C "$copy" generate >"$copy/generate.log" 2>&1; then
    compare_generated "$copy"
  else
    cat "$copy/generate.log"
    status=1
  fi
  rm -rf "$copy"
  return $status
}

compare_generated() {
  local copy=$1 file
  { generated_files && (cd "$copy" && generated_files); } | LC_ALL=C sort -u | while read -r file; do
    cmp -s "$file" "$copy/$file" || echo "$file is not what \`make generate\` writes: run it and commit the result"
  done
}

# The Kubernetes version only stands for "new enough": no cluster is asked.
render() { "$BIN/helm" template holdfast charts/holdfast --namespace kube-system --kube-version 1.37.0 "$@"; }

pool_v4=(--set 'clusterDefaultPool.installIPv4IPPool=true,clusterDefaultPool.ipv4Subnet=10.6.0.0/16,clusterDefaultPool.ipv4Gateway=10.6.0.1'
  --set 'clusterDefaultPool.ipv4IPRanges={10.6.168.1-10.6.168.100}')
pool_v6=(--set 'clusterDefaultPool.installIPv6IPPool=true,clusterDefaultPool.ipv6Subnet=fd00:10:6::/64,clusterDefaultPool.ipv6Gateway=fd00:10:6::1'
  --set 'clusterDefaultPool.ipv6IPRanges={fd00:10:6::100-fd00:10:6::1ff}')

# expect WHAT REGEXP WANTED ARGUMENT...: how often the rendered chart matches.
expect() {
  local what=$1 pattern=$2 wanted=$3 rendered got
  shift 3
  rendered=$(render "$@" 2>&1) || {
    printf '%s: %s\n' "$what" "$rendered"
    return
  }
  got=$(grep -cE -- "$pattern" <<<"$rendered")
  [[ $got == "$wanted" ]] || echo "$what: $got lines match $pattern, want $wanted (helm template $*)"
}

check_chart() {
  local linted
  linted=$("$BIN/helm" lint --strict charts/holdfast) || echo "$linted"
  expect 'as it comes' '^kind: DaemonSet' 3
  expect 'the controller has an account of its own' 'serviceAccountName: holdfast-controller' 1
  expect 'the controller as it comes, on any node' 'node-role.kubernetes.io/control-plane' 0
  expect 'trusted nodes' 'trusted: "yes"' 3 --set-string spiderpoolController.nodeSelector.trusted=yes
  expect 'values from before there was a controller' '--http-address=:5720|priorityClassName: system-cluster-critical' 4 --set spiderpoolController=null
  expect 'the certificate is made, and agents are awaited, while Helm waits' 'helm.sh/hook: post-install,post-upgrade,post-rollback' 12
  expect 'Multus finds its default network itself' '--multus-autoconfig-dir=/etc/cni/net.d' 1
  expect 'without Multus' '^kind: DaemonSet' 2 --set multus.multusCNI.install=false
  expect 'without Multus and its objects' 'network-attachment-definitions|kind: NetworkAttachmentDefinition' 0 --set multus.multusCNI.install=false,multus.enableMultusConfig=false
  expect 'alone' '--conf=/etc/holdfast/cni.conflist' 1 --set cni.install=true,multus.multusCNI.install=false "${pool_v4[@]}"
  expect 'under Multus, the node gets no second configuration' '--conf=' 0 --set cni.install=true "${pool_v4[@]}"
  expect 'under Multus, the list is its default network' 'default-network.conflist: \|' 1 --set cni.install=true "${pool_v4[@]}"
  expect 'macvlan' '"master": "ens192"' 1 --set cni.install=true,cni.type=macvlan,cni.master=ens192
  expect 'macvlan with the coordinator' '"type": "coordinator"' 1 --set cni.install=true,cni.type=macvlan,cni.master=ens192
  expect 'macvlan without it' '"type": "coordinator"' 0 --set cni.install=true,cni.type=macvlan,cni.master=ens192,cni.coordinator=false
  expect 'ptp needs no coordinator' '"type": "coordinator"' 0 --set cni.install=true "${pool_v4[@]}"
  expect 'the coordinator asks on the same socket' '"ipam_unix_socket_path": "/run/x.sock"' 2 --set cni.install=true,cni.type=macvlan,cni.master=ens192,global.ipamUNIXSocketHostPath=/run/x.sock
  expect 'more plugins' '"type": "portmap"' 1 --set cni.install=true,cni.extraPlugins[0].type=portmap
  expect 'a network of an own name' '"clusterNetwork": "underlay"' 1 --set multus.multusCNI.defaultCniCRName=underlay
  expect 'the thick plugin has a daemon, which has a policy of its own' 'name: daemon$|hostPID: true|--multus-bin-file=/usr/src/multus-cni/bin/multus-shim|^  name: holdfast-multus-daemon$' 5 --set multus.multusCNI.type=thick
  expect 'its configuration is that of the thin plugin' '"clusterNetwork": "underlay"|"namespaceIsolation": true|"type": "multus"|--cni-conf-dir=/run/multus' 4 --set multus.multusCNI.type=thick,multus.multusCNI.defaultCniCRName=underlay --set 'multus.sharedNamespaces={net}'
  expect 'the agents know it' 'clusterNetwork: "kube-system/underlay"' 1 --set multus.multusCNI.defaultCniCRName=underlay
  expect 'two default pools' '^kind: SpiderIPPool' 2 "${pool_v4[@]}" "${pool_v6[@]}"
  expect 'another socket' '"ipam_unix_socket_path": "/run/x.sock"' 1 --set cni.install=true,multus.multusCNI.install=false,global.ipamUNIXSocketHostPath=/run/x.sock
  expect 'a SpiderCoordinator' '^kind: SpiderCoordinator' 1
  expect 'no SpiderCoordinator' '^kind: SpiderCoordinator' 0 --set coordinator.enabled=false
  expect 'values from before there was a SpiderCoordinator' '^  (mode: auto|podCIDRType: auto|tunePodRoutes: true|  - 169.254.0.0/16|vethMTU: 1500)' 5 --set coordinator=null
  expect 'what the coordinator is told' '^  (mode: overlay|vethLinkAddress: "169.254.100.1"|  - fd00::/8|  - dst: 10.7.0.0/16)' 4 --set coordinator.mode=overlay,coordinator.vethLinkAddress=169.254.100.1,coordinator.hijackCIDR[0]=fd00::/8,coordinator.policyRoutes[0].dst=10.7.0.0/16,coordinator.policyRoutes[0].gw=10.6.0.2
  expect "Cilium's ConfigMap elsewhere" 'ciliumConfigMap: cilium/conf|kube-flannel-cfg, conf' 2 --set global.ciliumConfigMap=cilium/conf
  expect 'StatefulSets as stateless' 'enableStatefulSet: false' 1 --set ipam.enableStatefulSet=false
  expect 'IP conflict detection' 'enableIPConflictDetection: true' 1 --set ipam.enableIPConflictDetection=true
  expect 'gateway detection' 'enableGatewayDetection: true' 1 --set ipam.enableGatewayDetection=true
  expect 'metrics for every client' 'metrics-address|auth-delegator' 0
  expect 'metrics for accounts that may get them' '--metrics-address=:57[12]1|containerPort: 57[12]1|name: system:auth-delegator' 5 --set global.metricsAuthorization=true,spiderpoolAgent.prometheus=null
  expect 'every namespace may have any network' '^    (plugin|shared)Namespaces: ""' 2 --set multus.pluginNamespaces=null
  expect 'networks that act on the nodes' 'pluginNamespaces: "kube-system,net"' 1 --set 'multus.pluginNamespaces={kube-system,net}'
  expect 'networks for their own namespace' 'sharedNamespaces: "net"|--namespace-isolation=true|--global-namespaces=net' 3 --set 'multus.sharedNamespaces={net}'
  expect 'the same with a network of an own name' '"namespaceIsolation": true|"globalNamespaces": "net"' 2 --set 'multus.sharedNamespaces={net},multus.multusCNI.defaultCniCRName=underlay'
  expect 'nothing of DRANET' 'dranet' 0 --set dranet=null
  expect 'a socket for DRANET' 'path: "/run/holdfast"|value: "/run/dranet/dranet.sock"' 2 --set dranet.enabled=true
  expect 'a webhook' '--webhook-address=:5722' 1
  expect 'a webhook that can fail' '^    failurePolicy: Ignore' 7
  expect 'an upgrade leaves the certificate alone' 'caBundle:|tls.crt' 0
  expect 'no webhook' '^[^#]*webhook' 0 --set spiderpoolAgent.webhookPort=0
  expect 'a part of another chart, with the global values of others' '^kind: DaemonSet' 3 --set enabled=true,global.imageRegistry=registry.example,global.storageClass=fast
  expect "values by Spiderpool's names" 'enable(Gateway|IPConflict)Detection: true|webhook-address=:5800|max(Unavailable|Surge): 2|image: "registry.example/multus:v4@sha256:0"|- name: (one|two)$' 17 --set coordinator.detectGateway=true,coordinator.detectIPConflict=true,spiderpoolController.webhookPort=5800,spiderpoolAgent.updateStrategy.rollingUpdate.maxUnavailable=2 --set multus.multusCNI.image.registry=registry.example,multus.multusCNI.image.repository=multus,multus.multusCNI.image.tag=v4,multus.multusCNI.image.digest=sha256:0 --set 'multus.multusCNI.image.imagePullSecrets={one},spiderpoolAgent.image.imagePullSecrets[0].name=two'
  expect 'K3s' 'path: /var/lib/rancher/k3s/(data/cni|agent/etc/cni/net.d)$|type: spc_t|podCIDRType: none|- 10.42.0.0/16' 9 --set platform=k3s
  expect 'RKE2 has the usual directories' 'path: /(opt/cni/bin|etc/cni/net.d)$|podCIDRType: none|- 10.42.0.0/16' 6 --set platform=rke2
  expect 'OpenShift has a Multus' '^kind: DaemonSet|scc:privileged|path: /(var/lib/cni/bin|etc/kubernetes/cni/net.d)$|- 10.128.0.0/14' 6 --set platform=openshift
  expect 'MicroK8s, where Multus follows the link to the present revision' 'path: /var/snap/microk8s(/current/(opt/cni/bin|args/cni-network))?$|- 10.1.0.0/16' 5 --set platform=microk8s
  expect 'a platform with settings of its own' 'path: /opt/own$|podCIDRType: calico' 3 --set platform=k3s,global.cniBinHostPath=/opt/own,coordinator.podCIDRType=calico
  expect 'a dry run before there are the kinds' '^kind: Spider' 0 --api-versions apps/v1/Deployment "${pool_v4[@]}"
  expect 'the default network comes with the chart' '^kind: SpiderMultusConfig|^  cniType: macvlan|^  name: underlay' 3 --set multus.multusCNI.defaultCniCRName=underlay,multus.multusCNI.defaultCniSpec.cniType=macvlan
  expect 'the CRDs are installed before an upgrade' 'helm.sh/hook: pre-upgrade' 4 --is-upgrade
  expect 'and not by a job at first' 'install-crds' 0
  expect 'one node of two that does not answer stops no upgrade' 'max(Unavailable|Surge): 51%' 3
  expect 'a node has a Multus all the time' 'maxSurge' 1
  expect 'no rollout stalls on a surge pod' 'minReadySeconds: ' 0
  expect 'a node has one daemon of Multus' 'maxSurge' 0 --set multus.multusCNI.type=thick
  expect 'agents by affinity' '^ +nodeAffinity: \{\}' 2 --set-json 'spiderpoolAgent.affinity={"nodeAffinity":{}}'
  expect 'what Spiderpool has and this has not, switched off' '^kind: DaemonSet' 3 --set ipam.spiderSubnet.enable=false,ipam.spiderSubnet.autoPool.enable=false,plugins.installCNI=false,sriov.install=false,rdma.rdmaSharedDevicePlugin.install=false,grafanaDashboard.install=false,spiderpoolAgent.prometheus.enabled=false,multus.multusCNI.uninstall=false
  expect 'every image comes from the one registry' 'image: "?registry.example/mirror/(own|k8snetworkplumbingwg/multus-cni):' 8 --set global.imageRegistryOverride=registry.example/mirror,image.repository=registry.example:5000/own
  expect 'no image comes from elsewhere' 'image: "?(registry.example:5000|ghcr.io)' 0 --set global.imageRegistryOverride=registry.example/mirror,image.repository=registry.example:5000/own
  expect 'nothing is privileged' 'privileged: true' 0
  expect 'every container drops all capabilities' 'drop: \[ALL\]' 8
  expect 'the network of nodes heals' 'add: \[NET_ADMIN, NET_BROADCAST, SYS_ADMIN\]' 1
  expect 'and can be left alone' 'node-network' 0 --set spiderpoolAgent.nodeNetwork.enabled=false
  expect 'who writes into the CNI directories may do so whoever owns them' 'add: \[DAC_OVERRIDE\]' 3
  expect "Multus' entry point cannot remove the node's configuration" '--cni-conf-dir=/run/multus' 1
}

# refuse MESSAGE ARGUMENT...: the chart says no, with these words.
refuse() {
  local message=$1 said
  shift
  if said=$(render "$@" 2>&1); then
    echo "helm template $*: it was accepted, want: $message"
  elif [[ $said != *"$message"* ]]; then
    printf 'helm template %s: want %s, got:\n%s\n' "$*" "$message" "$said"
  fi
}

check_chart_refusals() {
  refuse "additional properties 'instal' not allowed" --set cni.instal=true
  refuse 'cni.type=macvlan needs cni.master' --set cni.install=true,cni.type=macvlan
  refuse 'set clusterDefaultPool.ipv4Gateway' --set cni.install=true "${pool_v4[@]}" --set clusterDefaultPool.ipv4Gateway=
  refuse 'needs clusterDefaultPool.ipv4Subnet' --set clusterDefaultPool.installIPv4IPPool=true
  refuse 'needs clusterDefaultPool.ipv6Subnet' --set clusterDefaultPool.installIPv6IPPool=true
  refuse 'no pod would get an address of that pool' --set clusterDefaultPool.installIPv6IPPool=true,clusterDefaultPool.ipv6Subnet=fd00::/64,ipam.enableIPv6=false
  refuse 'no pod could get an address' --set ipam.enableIPv4=false,ipam.enableIPv6=false
  refuse 'would leak permanently' --set ipam.gc.enabled=false
  refuse "at '/ipam/gc/gcAll/intervalInSecond'" --set ipam.gc.gcAll.intervalInSecond=0
  refuse "at '/ipam/gc/gcDeletingTimeOutPodDelay'" --set ipam.gc.gcDeletingTimeOutPodDelay=-1
  refuse "at '/ipam/statefulSetPoolChange'" --set ipam.statefulSetPoolChange=forget
  refuse "at '/multus/multusCNI/type'" --set multus.multusCNI.type=fat
  refuse 'Set cni.cniVersion=1.0.0' --set multus.multusCNI.type=thick,cni.install=true,cni.cniVersion=1.1.0 "${pool_v4[@]}"
  refuse "at '/coordinator/mode'" --set coordinator.mode=disable
  refuse "at '/coordinator/hijackCIDR/0'" --set coordinator.hijackCIDR[0]=all
  refuse "at '/coordinator/policyRoutes/0'" --set coordinator.policyRoutes[0].dst=10.7.0.0/16
  refuse "at '/coordinator/vethMTU'" --set coordinator.vethMTU=0
  refuse "at '/global/ciliumConfigMap'" --set global.ciliumConfigMap=cilium-config
  refuse 'sriov.install: set it to false, and install the SR-IOV network operator by itself' --set sriov.install=true,sriov.image.tag=v1
  refuse 'global.cniBinHostPaht is unknown: write global.cniBinHostPath' --set global.cniBinHostPaht=/opt/bin
  refuse 'spiderpoolController.httpPort=5710: an agent or the webhook has this port' --set spiderpoolController.httpPort=5710
  refuse "at '/ipam/coolDown'" --set ipam.coolDown=soon
  refuse "at '/ipam/conflictRest'" --set ipam.conflictRest=soon
}

check_shellcheck() {
  git ls-files --cached --others --exclude-standard | while read -r f; do
    if [[ -f $f ]] && head -n 1 "$f" | grep -qE '^#!.*\b(ba|da)?sh\b|^# shellcheck shell='; then echo "$f"; fi
  done | xargs --no-run-if-empty "$BIN/shellcheck" --external-sources --severity warning
}
