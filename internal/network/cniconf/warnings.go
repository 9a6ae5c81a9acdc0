package cniconf

import (
	"fmt"
	"strings"
)

const istioRestartAdvice = "Istio's installer waits for a CNI configuration that Holdfast has removed, and new pods " +
	"can start outside the mesh. Restart the DaemonSet istio-cni-node"

// describeProblem returns the most serious reason why the runtime's configuration does not serve Holdfast's pods
// or a mesh's, or "". isMaintained says that Holdfast writes the configuration that the runtime has to call.
// Otherwise the node can have a Multus that was installed separately.
func describeProblem(files listing, binaries *meshBinaries, isMaintained bool) string {
	isHoldfasts := func(f confFile) bool { return findMultus(f.conf) != nil || f.conf[holdfastPluginsJSONKey] != nil }
	wanted := files.find(func(f confFile) bool {
		return strings.HasPrefix(f.name, MultusConfName) || f.conf[holdfastPluginsJSONKey] != nil
	})
	if wanted.name == "" {
		return ""
	}
	first := files[0]
	defaultNetwork := confFile{conf: findDefaultNetwork(first.conf)}
	switch {
	case !isHoldfasts(first):
		return fmt.Sprintf("the container runtime uses the CNI configuration %s and ignores %s, so pods start in the wrong "+
			"network. Remove the first file, or give it a name that sorts later, and replace these pods", first.name, wanted.name)
	case findMultus(defaultNetwork.conf) != nil:
		return fmt.Sprintf("Multus is its own default network in the CNI configuration %s. "+
			"Set istioOwnedCNIConfig=false in Istio's chart, remove Istio's file, and restart Multus", first.name)
	}
	for _, pluginType := range meshPluginTypes() {
		isChained, isInDefaultNetwork := first.findPlugin(pluginType) != nil, defaultNetwork.findPlugin(pluginType) != nil
		source := files.find(func(f confFile) bool { return f.hasChainedByInstaller(pluginType) })
		isNamedAnywhere := files.find(func(f confFile) bool { return f.findPlugin(pluginType) != nil }).name != ""
		switch {
		case isChained && isInDefaultNetwork:
			return fmt.Sprintf("pods pass the plugin %s twice, because the CNI configuration %s has it both after Multus and "+
				"in the default network. Remove it from the default network", pluginType, first.name)
		case source.name != "" && binaries.isMissing(pluginType):
			return fmt.Sprintf("the CNI configuration %s names the plugin %s, which is not in global.cniBinHostPath. If the "+
				"mesh was uninstalled, remove the plugin from that file. Otherwise install it into that directory", source.name, pluginType)
		case source.name != "" && !isChained:
			return fmt.Sprintf("pods can start outside the mesh, because the plugin %s is in the CNI configuration %s, and the "+
				"container runtime uses %s. Restart the DaemonSet that installs the plugin", pluginType, source.name, first.name)
		case isMaintained && !isNamedAnywhere && binaries.isInstalled(pluginType):
			return fmt.Sprintf("pods start outside the mesh, because no CNI configuration names the plugin %s. Restart the "+
				"DaemonSet that installs the plugin, or remove the plugin's binary if the mesh was uninstalled", pluginType)
		}
	}
	istios := files.find(func(f confFile) bool { return f.isNamedAfterIstio() && f.hasChainedByInstaller(istioPlugin) })
	if istios.name != "" && isBorrowed(first.findPlugin(istioPlugin)) {
		return fmt.Sprintf("Istio's installer does not become ready, because its CNI configuration %s does not sort first. Pods "+
			"pass Istio's plugin in %s. Set istioOwnedCNIConfig=false in Istio's chart", istios.name, first.name)
	}
	return ""
}

// warningDelayChecks is the number of checks in a row that must find a problem before it is reported.
// Installers change several files one after the other, and the states in between are no problems.
const warningDelayChecks = 3

// WarningFilter passes on the warnings that last. Its zero value is ready for use.
type WarningFilter struct {
	last   string
	checks int
}

// Filter takes the result of one check. It returns the warning if the previous checks had the same result, and
// "" otherwise. isNew is true the first time that a warning is returned.
func (f *WarningFilter) Filter(warning string) (lasting string, isNew bool) {
	if warning != f.last {
		f.last, f.checks = warning, 0
	}
	if f.checks++; f.checks < warningDelayChecks {
		return "", false
	}
	return warning, warning != "" && f.checks == warningDelayChecks
}
