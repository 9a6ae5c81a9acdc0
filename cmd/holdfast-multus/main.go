// Command holdfast-multus is Multus' thin plugin, from its unchanged library, with a client that spares the API server.
// The chart installs it on the nodes under the name multus.
//
// Multus' own program reads the pod three times, and fails the sandbox if the first answer takes 250 ms. Here the pod
// is made from what the runtime has passed. A pod that names no network waits for no request, and neither does one that
// has only eth0 on a LAN of Holdfast: the agent has read its network (package readahead), and its network status goes to a
// [networkstatus.Backlog]. Any other pod waits for one write of its status, and for a read of each network that is no such LAN.
//
// Configuration, cache and errors are Multus' own, so either program can end the sandboxes of the other.
//
// The pod that Multus gets has only a name, a UID and annotations, unless a network has devices. Before you take another
// version of the library, read what it uses of a pod. The tests count its requests.
package main

import (
	"flag"
	"fmt"
	"runtime/debug"

	"github.com/containernetworking/cni/pkg/skel"
	cniversion "github.com/containernetworking/cni/pkg/version"
	"gopkg.in/k8snetworkplumbingwg/multus-cni.v4/pkg/multus"
)

// version is set by the linker.
var version string

func main() {
	debug.SetGCPercent(400) // The libraries' start nearly fills Go's first heap, and a call is over before a collection pays.
	printsVersion := flag.Bool("version", false, "print the version")
	flag.Parse()
	if *printsVersion {
		fmt.Printf("holdfast-multus version %s, with Multus %s\n", version, libraryVersion())
		return
	}
	skel.PluginMainFuncs(skel.CNIFuncs{
		Add:    add,
		Del:    del,
		Check:  func(args *skel.CmdArgs) error { return multus.CmdCheck(args, nil, nil) },
		GC:     func(args *skel.CmdArgs) error { return multus.CmdGC(args, nil, nil) },
		Status: func(args *skel.CmdArgs) error { return multus.CmdStatus(args, nil, nil) },
	}, cniversion.All, "Multus' thin plugin, as Holdfast "+version+" builds it")
}

func libraryVersion() string {
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if module.Path == "gopkg.in/k8snetworkplumbingwg/multus-cni.v4" {
				return module.Version
			}
		}
	}
	return "unknown"
}

func add(args *skel.CmdArgs) error {
	result, err := multus.CmdAdd(args, nil, newSandbox(args).client())
	if err != nil {
		return err
	}
	return result.Print()
}

// del leaves Multus its own client if it has to ask the API server. The short deadlines of that client let a sandbox
// end during an outage.
func del(args *skel.CmdArgs) (err error) {
	s := newSandbox(args)
	defer func() { s.settleRecord(err) }()
	if s.isPlain || s.isRecorded() {
		return multus.CmdDel(args, nil, s.client())
	}
	if plain := s.withoutNamedNetworks(); plain != nil {
		// The sandbox may be from before Multus, and then has an address of the cluster's network. Multus would
		// only tell the network that the pod names for eth0. An error may mean that there was no such address.
		_ = multus.CmdDel(args, nil, plain.client())
	}
	return multus.CmdDel(args, nil, nil)
}
