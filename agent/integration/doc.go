// Package integration has the tests of whole agents and a whole controller on a real API server, with the chart's rights
// and admission policies. There is no cluster: pods are objects, and the tests play kubelet, runtime and Multus.
// scene_test.go has the set-up, and programs_test.go starts and stops the programs.
package integration
