package cni

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"

	"github.com/containernetworking/cni/pkg/types"
)

// maxFormerFileBytes limits the size of a file that a former IPAM's key names.
const maxFormerFileBytes = 1 << 20

// readResolvConf returns the DNS settings in a file with the format of resolv.conf(5).
func readResolvConf(path string) (dns types.DNS, err error) {
	text, err := readSmallRegularFile(path)
	if err != nil {
		return dns, err
	}
	for line := range strings.Lines(string(text)) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch keyword, values := words[0], words[1:]; keyword {
		case "nameserver":
			dns.Nameservers = append(dns.Nameservers, values[0])
		case "domain":
			dns.Domain = values[0]
		case "search":
			dns.Search = append(dns.Search, values...)
		case "options":
			dns.Options = append(dns.Options, values...)
		}
	}
	return dns, nil
}

// readWhereaboutsDefaults returns the keys in Whereabouts' configuration file on this node, or nil if there is
// no such file. configurationPath is the JSON value of the key configuration_path, or nil.
func readWhereaboutsDefaults(configurationPath json.RawMessage) (keys map[string]json.RawMessage, err error) {
	paths := []string{"/etc/kubernetes/cni/net.d/whereabouts.d/whereabouts.conf", "/etc/cni/net.d/whereabouts.d/whereabouts.conf"}
	var named string
	if json.Unmarshal(configurationPath, &named) == nil && named != "" {
		paths = append([]string{named}, paths...)
	}
	for _, path := range paths {
		text, err := readSmallRegularFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		// The decoder's error is left out, because it quotes the file, and errors appear in the pod's events.
		if err == nil && json.Unmarshal(text, &keys) != nil {
			err = fmt.Errorf("%s is not a JSON object", path)
		}
		return keys, err
	}
	return nil, nil
}

// readSmallRegularFile reads a file. It refuses pipes and devices, which could block an ADD. It treats
// /dev/null as an empty file, because users name it to get no settings.
func readSmallRegularFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil || path == os.DevNull {
		return nil, err
	}
	if !info.Mode().IsRegular() || info.Size() > maxFormerFileBytes {
		return nil, fmt.Errorf("%s is not a regular file of at most %d bytes", path, maxFormerFileBytes)
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return io.ReadAll(io.LimitReader(file, info.Size()))
}
