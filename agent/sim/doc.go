// Package sim plays whole clusters: agents as they are, down to their HTTP requests, two whole controllers, and
// around them an API server, disks, clocks, Kubernetes' controllers, kubelets and runtimes that do what real ones may do
// at their worst. One seed is one run, and with tools/fixed-runtime the same run each time.
//
//	make sim SEEDS=100000        seeds from 0, on all cores, in both modes
//	make sim SEEDS=9 FROM=70     seeds 70 to 78
//	make sim MODE=one SEED=4711  one seed in one mode, with its history
//
// The package has only tests. The first word of a file's name says what it is about:
//
//	seeds     which seeds are played, and by which process
//	run       how a run moves: its actions, its faults, the ordinary actions beside them, and the two modes
//	cluster   the parts of a cluster: agents and their watches, controllers, the way to the API server, Kubernetes
//	judge     what must hold, and in judge_allowances when it need not
//	feature   what only some seeds play, such as virtual machines or a namespace that forges all that it can write
//	scenario  runs that are written down
//
// Left out are the agents' informers and the loops that call what is called here step by step, the webhook's TLS, and
// the webhook that adds the networks of a group.
package sim
