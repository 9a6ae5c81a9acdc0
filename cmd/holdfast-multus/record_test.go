package main

import (
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/containernetworking/cni/libcni"
	nadv1 "github.com/k8snetworkplumbingwg/network-attachment-definition-client/pkg/apis/k8s.cni.cncf.io/v1"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// fragile is the plugin of a network whose commands fail while a file with their name lies beside it.
const fragile = `#!/bin/sh
dir=$(dirname "$0")
[ -e "$dir/$CNI_COMMAND" ] || exec "$dir/delegate"
echo "$CNI_COMMAND $CNI_IFNAME fails" >>"$dir/delegate.calls"
echo '{"code": 11, "msg": "the daemon does not answer"}'; exit 1
`

// fragilePod returns the sandbox of a pod whose net1 is in a network with that plugin.
func (n *node) fragilePod() *libcni.RuntimeConf {
	n.must(os.WriteFile(filepath.Join(n.bin, "fragile"), []byte(fragile), 0o755))
	n.define("default", "fragile", `{"cniVersion": "1.0.0", "name": "fragile", "type": "fragile"}`)
	return n.pod("pod", nadv1.NetworkAttachmentAnnot, "fragile")
}

func (n *node) fail(command string) { n.must(os.WriteFile(filepath.Join(n.bin, command), nil, 0o600)) }

func (n *node) delFails(sandbox *libcni.RuntimeConf) {
	n.Helper()
	if n.del(sandbox) == nil {
		n.Fatal("the DEL succeeds")
	}
}

// records returns the paths of the files that the plugin keeps for a sandbox.
func (n *node) records(sandbox *libcni.RuntimeConf) []string {
	var conf config
	n.must(json.Unmarshal(n.list.Plugins[0].Bytes, &conf))
	return apitest.Must[[]string](n)(filepath.Glob(filepath.Join(conf.CNIDir, sandbox.ContainerID+"*")))
}

func (n *node) hasNoRecord(sandbox *libcni.RuntimeConf) {
	n.Helper()
	if left := n.records(sandbox); len(left) > 0 {
		n.Errorf("%q are left", left)
	}
}

func TestFailedDELReachesItsNetworkAgainWithoutTheAPIServer(t *testing.T) {
	n := newNode(t)
	sandbox := n.fragilePod()
	n.must(n.add(sandbox))
	n.answers(isDown)
	n.fail("DEL")
	n.delFails(sandbox)
	n.delFails(sandbox)
	n.must(os.Remove(filepath.Join(n.bin, "DEL")))
	n.must(n.del(sandbox))
	n.delegateHad("ADD eth0, ADD net1, DEL net1 fails, DEL eth0, DEL net1 fails, DEL eth0, DEL net1, DEL eth0")
	n.hasNoRecord(sandbox)
}

func TestPodEndsIfItsDELCanNeverSucceed(t *testing.T) {
	for name, spoil := range map[string]func(*node, *libcni.RuntimeConf){
		"the plugin is gone": func(n *node, sandbox *libcni.RuntimeConf) {
			n.must(n.add(sandbox))
			n.must(os.Remove(filepath.Join(n.bin, "fragile")))
		},
		"the ADD has failed too": func(n *node, sandbox *libcni.RuntimeConf) {
			n.fail("ADD")
			n.fail("DEL")
			if n.add(sandbox) == nil {
				n.Fatal("the ADD succeeds")
			}
		},
		"the daemon is gone": func(n *node, sandbox *libcni.RuntimeConf) {
			n.must(n.add(sandbox))
			n.fail("DEL")
			n.delFails(sandbox)
			for _, path := range n.records(sandbox) {
				n.must(os.Chtimes(path, time.Time{}, time.Now().Add(-delPatience)))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			sandbox := n.fragilePod()
			spoil(n, sandbox)
			n.answers(func(*http.Request) int { return http.StatusNotFound }) // The network has been deleted.
			n.delFails(sandbox)
			n.hasNoRecord(sandbox)
			n.must(n.del(sandbox))
		})
	}
}

func TestAgeOfASandboxDoesNotShortenThePatienceWithItsDEL(t *testing.T) {
	n := newNode(t)
	sandbox := n.fragilePod()
	n.must(n.add(sandbox))
	n.must(os.Chtimes(n.records(sandbox)[0], time.Time{}, time.Now().Add(-time.Hour)))
	n.answers(isDown)
	n.fail("DEL")
	for range 3 {
		n.delFails(sandbox)
	}
}
