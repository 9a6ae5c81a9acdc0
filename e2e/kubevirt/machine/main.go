// Machine plays a virtual machine of KubeVirt where no hypervisor runs. The guest is the network
// namespace in which the program is started (guest.go). KubeVirt's own code connects the launcher pods (pod.go).
//
//	unshare --net machine INSTANCE
//
// INSTANCE is a VirtualMachineInstance in JSON. The program reads commands, and answers each with one line:
//
//	prepare NETNS    sets up the network of a launcher pod, as virt-handler does
//	run NETNS        boots the guest in this pod, or moves it there; prints its interfaces as JSON
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strings"

	virtv1 "kubevirt.io/api/core/v1"
)

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: machine INSTANCE")
	}
	var instance virtv1.VirtualMachineInstance
	err := json.Unmarshal([]byte(os.Args[1]), &instance)
	switch {
	case err != nil:
	case len(os.Args) > 2:
		err = servePod(&instance)
	default:
		err = obey(context.Background())
	}
	if err != nil {
		log.Fatal(err)
	}
}

// obey runs the commands of the standard input.
func obey(ctx context.Context) (err error) {
	g := guest{}
	ports := map[string][]port{}
	for lines := bufio.NewScanner(os.Stdin); err == nil && lines.Scan(); {
		switch command, pod, _ := strings.Cut(lines.Text(), " "); command {
		case "prepare":
			ports[pod], err = prepare(pod)
		case "run":
			err = g.run(ctx, pod, ports[pod])
		default:
			err = fmt.Errorf("unknown command %q", command)
		}
		if err == nil {
			err = json.NewEncoder(os.Stdout).Encode(g)
		}
	}
	return err
}

// prepare starts [servePod] in the network namespace of a pod. That process ends with this one.
func prepare(pod string) (ports []port, err error) {
	helper := exec.Command("nsenter", "--net="+pod, os.Args[0], os.Args[1], "pod")
	helper.Stderr = os.Stderr
	helper.Env = append(os.Environ(), "MY_POD_IP=127.0.0.1") // by its own address, virt-handler knows that IPv4 comes first
	if _, err := helper.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := helper.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := helper.Start(); err != nil {
		return nil, err
	}
	go helper.Wait() // keeps the pipes open
	err = json.NewDecoder(out).Decode(&ports)
	return ports, err
}
