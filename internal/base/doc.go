// Package base is the lowest layer. Its packages know nothing of addresses, and import no other layer.
//
//	bounded       has the limits on what a tenant writes, and decodes, lists and slims within them
//	buildversion  says which version a program was built from
//	clock         sleeps until a context ends
//	host          reads the interfaces and kernel settings of this machine
//	metrics       defines the metrics of agents and controllers
//	panics        keeps a panic in the work on one object from ending the controller
package base
