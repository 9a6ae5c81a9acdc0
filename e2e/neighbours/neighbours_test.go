//go:build e2e

package neighbours

import "testing"

// These versions are the oldest that the manual allows, and the newest Helm of conda-forge.
const (
	oldestKubernetes = "1.31.4"
	oldestHelm       = "3.14.4"
	newestHelm       = "4.2.0"
)

func TestOldestKubernetesAndHelmBesideFlannel(t *testing.T) {
	runSteps(t, oldestKubernetes,
		step{"flannel starts", (*site).startFlannel},
		step{"Helm installs", func(s *site) { s.install(oldestHelm) }},
		step{"statefulset.md holds", (*site).runDemo},
		step{"every kind of pod reaches every other", (*site).reachEverything},
		step{"CRI-O's library starts and stops a pod", (*site).startPodLikeCRIO},
		step{"it does so beside a network of CNI 1.0.0", func(s *site) { s.startPodsLikeCRIOBesideCNI100(oldestHelm) }},
		step{"Helm upgrades and rolls back", func(s *site) { s.upgradeAndRollBack(oldestHelm) }},
		step{"Helm uninstalls", func(s *site) { s.uninstall(oldestHelm) }},
	)
}

func TestNewestKubernetesAndHelmBesideFlannelAndAnEarlierIstio(t *testing.T) {
	runSteps(t, "",
		step{"flannel starts", (*site).startFlannel},
		step{"Istio starts", func(s *site) { s.startIstio() }},
		step{"Helm installs the previous release", func(s *site) { s.installPreviousRelease(newestHelm) }},
		step{"Helm upgrades after kubectl patch", func(s *site) { s.upgradePatchedRelease(newestHelm) }},
		step{"statefulset.md holds", (*site).runDemo},
		step{"every kind of pod reaches every other", (*site).reachEverything},
		step{"every kind of pod joins the mesh", (*site).joinMesh},
		step{"a pod that started without the SpiderCoordinator gets its routes", (*site).startPodWithoutCoordinator},
		step{"a node that stops forwarding is named", (*site).stopForwarding},
		step{"a pod keeps its routes when host-local is replaced", (*site).replaceHostLocal},
		step{"CloudNativePG's pods get and keep chosen addresses", func(s *site) { s.runPostgres(newestHelm) }},
		step{"Helm uninstalls", func(s *site) { s.uninstall(newestHelm) }},
		step{"Flux installs", (*site).installByFlux},
		step{"Flux upgrades", (*site).upgradeByFlux},
		step{"Flux uninstalls", (*site).uninstallByFlux},
	)
}

func TestArgoCDBesideKubeRouterAndALaterIstio(t *testing.T) {
	runSteps(t, "",
		step{"kube-router starts", (*site).startKubeRouter},
		step{"Argo CD starts", (*site).startArgoCD},
		step{"Argo CD installs in one sync", (*site).installByArgoCD},
		step{"statefulset.md holds", (*site).runDemo},
		step{"every kind of pod reaches every other", (*site).reachEverything},
		step{"Istio starts", func(s *site) { s.startIstio() }},
		step{"every kind of pod joins the mesh", (*site).joinMesh},
		step{"Istio gets its own file", (*site).giveIstioItsOwnFile},
		step{"every kind of pod joins the mesh again", (*site).joinMesh},
		step{"a worker runs the controller if the control plane cannot", (*site).moveControllerToWorker},
		step{"Argo CD upgrades", (*site).upgradeByArgoCD},
		step{"Argo CD uninstalls", (*site).uninstallByArgoCD},
	)
}
