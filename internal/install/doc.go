// Package install has the chart's jobs and installers. It puts the CNI plugins, Multus and their configurations on a node,
// creates the CRDs and the webhook's certificate, and waits for a rollout. It may import the layers from base to feature.
package install
