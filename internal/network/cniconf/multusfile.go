package cniconf

import (
	"errors"
	"maps"
)

var errNoMultus = errors.New("the configuration does not call Multus")

// MultusFile is a file on a node that configures some installation of Multus.
type MultusFile struct {
	Name string
	// Kubeconfig is the path of the plugin's credentials. It is empty for another chart's thick plugin.
	Kubeconfig string
	// NamesItsDirectory is set if Multus looks for networks in the directory of this file. Every release of the
	// chart configures that, and Multus' own manifests do not.
	NamesItsDirectory bool
}

// Rivals returns the configurations of Multus that Write would replace or put out of use: the one that sorts
// first, and those with the names that Write uses.
func (m *Multus) Rivals() ([]MultusFile, error) {
	files, err := listFiles(m.dir)
	var rivals []MultusFile
	for _, f := range files {
		settings, isReplaced := findMultus(f.conf), f.name == MultusConfName || f.name == MultusConfListName
		isConcerned := isReplaced || rivals == nil
		if settings != nil && isConcerned {
			kubeconfig, _ := settings["kubeconfig"].(string)
			rivals = append(rivals, MultusFile{Name: f.name, Kubeconfig: kubeconfig, NamesItsDirectory: settings["cniConf"] == m.dir})
		}
	}
	return rivals, err
}

// MultusRequest returns what a runtime passes to Multus on its standard input, given the configuration on the
// node. It also returns the plugins of the default network, unless that is a NetworkAttachmentDefinition.
func MultusRequest(content []byte) (request map[string]any, defaultPlugins []string, err error) {
	conf, err := Decode(content)
	if err != nil {
		return nil, nil, err
	}
	if request = maps.Clone(findMultus(conf)); request == nil {
		return nil, nil, errNoMultus
	}
	request["name"], request["cniVersion"] = conf["name"], conf["cniVersion"]
	for _, plugin := range pluginsOf(findDefaultNetwork(conf)) {
		if name := typeOf(plugin); name != "" && !isMeshPlugin(plugin) && !isMultusPlugin(name) {
			defaultPlugins = append(defaultPlugins, name)
		}
	}
	return request, defaultPlugins, nil
}
