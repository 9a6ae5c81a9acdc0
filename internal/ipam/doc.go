// Package ipam is the layer of the rules that agent, controller and kubectl plugin have to agree on. Each question has
// one package. The protocol by which nodes share addresses is below them, in package lease. It may import base and kube.
//
//	selection   which pools and addresses may a pod have?
//	spelling    which addresses does a text mean, as people type it?
//	forecast    what will a pod get, and what is wrong with it or its workload?
//	ipamkeys    which addresses do the keys of a former IPAM allow?
//	holder      who has an address, by pins, endpoints and pods?
//	naming      which addresses does a workload name, and for which workload is each kept?
//	keep        is a pinned address still kept?
//	survey      which addresses did pods have before a pool's first use?
//	assignment  which pod had an address at what time?
package ipam
