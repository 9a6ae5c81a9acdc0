// Package lease is the protocol by which the nodes of a cluster share pools of
// addresses. It decides which node may assign an address, and records which pod
// has it. The package knows nothing of Kubernetes, CNI or files. It uses two
// interfaces, [Cluster] (an API server) and [Disk] (the node's journal). Package
// leasetest implements both and can lose races, answers and unsynced writes.
//
// # Words
//
//   - A block is an aligned range of 16 addresses (IPv4 /28, IPv6 /124) and one
//     object in the cluster. Its name follows from its address ([Name]). A block
//     belongs to no pool, so pools that overlap share the same objects.
//   - A lease is a node's right to assign some addresses of a block. Nodes
//     claim and yield leases. The node that has the lease of an address is its
//     lessee, and [Lessee] is the node's side of the protocol.
//   - An identity ([Identity]) is one interface of one StatefulSet pod, or of another pod
//     whose name stays. It is a name, and outlives each pod that has the name. Its
//     addresses are sticky.
//     There are identities of other kinds, such as virtual machines, whose pods
//     have names of their own. An identity owns the addresses of all its interfaces
//     ([Identity.Same]).
//   - A pin is a mark in a block: one identity owns the address, whether a pod of
//     the identity runs or not. A pinned address cannot be claimed, and it may have
//     no lessee.
//   - The holder of a pin ([Holder]) is its identity, or one of the other kinds below.
//   - The bearers of a pin ([Bearers]) are the pods that were answered with its address, if
//     the name of the identity does not identify them.
//   - A StatefulSet may keep the addresses of pods that it does not want. The pin stays then,
//     and the endpoint has to stay with it ([Endpoint].RetainedAfter).
//   - A pod may have its address from before any node leased it: from another IPAM, or
//     from a backup. The address is then pinned to that single pod ([HolderPod], [Block.Hold]),
//     and the pin goes when the pod no longer has the address. If the pools are exhausted, the
//     next sandbox of that name gets the address.
//   - A pod may ask for a static address ([Request.Chosen]). If the address is in use, it is
//     pinned to that single pod, so that no other pod gets it next. Such a pin may also be there
//     before the pod, in the name of an IPAMClaim ([Request.HeldFor]).
//   - An external host may use an address. While the address cools down, its lessee
//     pins it to that host ([HolderExternalHost]), so that pods on other nodes learn of it.
//   - A node's own interface may have an address of a pool. The node leases it, and pins it to
//     itself ([HolderNode]).
//   - An endpoint ([Endpoint]) has the name of its pod. For an identity it maps
//     the name to the addresses. It may end with another object
//     ([Endpoint].EndsWith), which the journal knows too.
//   - The journal is a node's durable record of the addresses that it leases.
//     Pods acquire and release addresses.
//   - A sandbox is a network namespace, identified by its container ID. It is
//     where an address is used. The caller may know where the namespace shows on the
//     node; the journal keeps that for it ([Entry.Netns]).
//   - An owner ([Owner]) is one interface of one pod, identified by the pod's UID.
//     It has one sandbox after another.
//
// # Four facts
//
// The protocol depends on these facts. Each is kept in one place.
//
//  1. An address has at most one lessee. Every change of a block is one guarded
//     update: it names the version that it was computed from, or creates a block
//     that must not exist. After a conflict the node reads the block again and
//     computes the change again (blockupdate.go).
//  2. A lessee gives an address to at most one owner, and the journal entry is on
//     disk before a request is answered (flush.go). The same owner gets the same
//     answer. A DEL changes nothing if the entry names another sandbox
//     (lessee.go).
//  3. A pinned address goes only to its identity. If the journal does not know
//     the pod's UID, the lessee first reads the block from the cluster and finds
//     both pin and lease there (confirmPin, in place.go).
//  4. A lease leaves a node in three ways. The node yields an address that is free by
//     its journal (yield.go), also one that is pinned to a single pod. Or the node to
//     which a pinned identity's pod has moved takes that one address over (takeOver, in
//     takeover.go). Or the node is fenced ([Block.Fence]), which the caller decides and
//     not this package. No lease ends by the passing of time.
//
// # Rules that follow
//
// Unknown means taken. An error, an empty list or an old state is never evidence
// that an address is free. An address is given up only after a quorum read that
// began after the question arose, or by the node's own journal. Nor is an address
// free because no block names it: before the first claim in a pool, the caller finds
// the addresses that pods have already, and pins them ([Pool].Unsurveyed). If a pod's
// endpoint has an address of a pool that is not surveyed yet, the lessee gives the pod
// no other address before that survey ([Request].Unsurveyed).
//
// The journal is written first when taking, the cluster first when releasing. After a crash in
// between, the node finds the address again. Two nodes never have it.
//
// A node may not know the newest state of a block, but it never goes back to an
// older one. For each block in which it has ever leased, it remembers the latest
// version that it saw, its own writes included, and ignores older ones (blockcache.go).
// It also ignores states from before its process read its leases ([Leases]). So a
// watch may lag by any amount and may repeat itself. A node does not watch blocks
// in which it leases nothing, and reads such a block before it changes it.
// [Cluster].Roomy lists blocks with free addresses and may answer from a stale
// cache: it says where to look, and the read says what is there.
//
// A pin keeps an address from other pods, and the endpoint says which pins of a name are its addresses. It is the only
// object of that name, so only its guarded write can decide between two placements (model/README.md). An address is given up
// by writing the endpoint without it. So while the pod that an endpoint names exists, only its agent takes an address out,
// even one without a pin. A virtual machine's pod counts only if it has the launcher's label and the machine exists.
// A missing endpoint gives up no leased address of a pod that its StatefulSet wants:
// collector or lessee write it again. An endpoint counts only with its pin. A lessee whose own journal says that an
// earlier pod of the identity had an address needs only pin and lease for it. But an endpoint that another node has written
// goes before the journal, because the identity may have got another address there.
//
// A pin is removed in two updates: the first marks it, the second removes it. An
// agent that needs the pin in between takes the mark off by an update of its own,
// and the removal then fails with a conflict. The collector, which removes pins
// for StatefulSets, checks once more after the mark that there is no pod. A lessee
// withdraws pins without that check (withdrawPin, in tidy.go), because it withdraws
// only pins in its own lease that no endpoint names or that no pod was ever answered
// with. Another node's pod that finds such an address takes the lease over first. An
// earlier pod of a virtual machine may use an address without lease and endpoint, so a
// lessee leaves the pins of virtual machines to the collector.
//
// An update that the schema refuses ([ErrInvalid]) is not repeated, and an identity that no
// block can store ([Identity.Validate]) is refused before the journal is written. [Lessee.Tidy]
// drops such entries of earlier releases: their pin cannot exist.
//
// # Evidence
//
// A tenant can write all of its pods but their status and UID: names, labels, annotations,
// owners, finalizers and the node. It can write its StatefulSets and virtual machines, and
// perhaps IPAMClaims with their status. Only this is trusted:
//
//	the namespace of an object     the API server lets a tenant write only its own, and every
//	                               identity has the namespace of its pods
//	a pod's UID                    the API server chooses it. The UID in the annotation of a mirror
//	                               pod counts only within that pod's namespace
//	a pod's status                 only its kubelet writes it: podIPs, conditions and phase
//	an ADD or a DEL                it comes from the runtime, over a socket that only root can open
//	journals, blocks, endpoints    only agents and the controller write them, except for the spec of
//	                               an endpoint, which administrators and backup tools write too
//	pools, Nodes, namespaces       only administrators and kubelets write them
//
// All else is a request or unverified, tenant-written data, and follows these rules:
//
//   - Labels, owners and annotations choose the identity of a pod within its namespace, and its
//     pools among those that are open to the namespace. They may keep that identity's addresses.
//   - They never free an address that a pod uses. The journal of its node keeps it. Where the
//     lease has moved on, as in a migration, the pin keeps it until all its bearers have ended. A
//     pod is recorded as a bearer by a guarded update, before it is answered.
//   - Unverified data keeps an address from other pods only in a pool that is open to its namespace,
//     where the tenant could as well ask for the address. That goes for the network status of Multus,
//     for IPAMClaims, and for a pod with unknown addresses on a node that is gone.
//   - An address has one pin, and the better evidence gets it, whichever came first: a pod that
//     runs with the address goes before a pod or an IPAMClaim that waits for it, and a kubelet's report
//     before unverified data. If pods have equal evidence, none of them can ask for the address.
//     [Block.Grant] is the only function that decides so.
//   - Names are checked before they are stored or become part of a path.
//
// An endpoint from an export or a backup names no pod and no node. It is a request too: the surveyor pins
// its addresses if they are free and open to its namespace, and the collector leaves these pins until a
// pod has used the endpoint, a user has deleted it, or its workload has come and gone.
// An address that a node leases is first pinned to a
// single pod, as for a static address. A restored pod asks for its earlier addresses as static ones.
// The first write for a pod records only the requests that are pinned or in the journal. The agent remembers
// the others for the ADDs of that pod, until it restarts or the pod is replaced.
// A refused request is noted in its endpoint, and is never pinned ([Endpoint].Refused). A node whose own
// interface has a requested address takes the lease over and withdraws the pin, unless the pod's node has
// taken it first.
//
// # Networks
//
// An address of an identity belongs to a network, which journal and endpoint record in its
// detail. The caller says how well each address matches an interface ([Request.Match]), and the
// interface gets the best one that no other interface of the pod has (match.go). Of equally good
// addresses that one pod had together, every node takes the one that the endpoint lists first. If an interface
// gets another address, the endpoint goes on naming the old one under another interface name
// ([Park]) until the pod has started, because a later interface may ask for it. A pod that runs
// without an address has sent no ADD for it, so its agent removes the address from the endpoint,
// and the collector then removes the pin. An ADD knows the networks of other interfaces only by name. So it leaves
// an address to the interface that has its network's name, also if that network has moved to another link.
//
// Each IP family is decided by itself. An ADD succeeds only with a kept or a new address in each family that it asks
// for, so a pod waits rather than lose an address that nothing can replace ([Pool.Unusable]).
//
// An endpoint keeps no address that its pod has lost. The agent of the pod removes an address that neither
// the journal nor the block keeps for that pod. No ADD waits for this write, so a reader that sends traffic to
// an endpoint's addresses checks their blocks too.
//
// # Writers
//
//	lease of a node in a block   the node: claim, yield
//	                             the node of the identity's pod, or of the pod that asks for a
//	                             static address: take over one pinned address in each update
//	                             the node of a part: take over a pinned address that no node
//	                             leases and no pod uses ([Lessee.Inherit])
//	                             the fencer: end it when the node is gone, except for addresses
//	                             that pods still hold, unless they are pinned to those single pods
//	pin                          the lessee: create it, unmark it, withdraw one of a pod's name that
//	                             no endpoint names, or one that was placed ahead of an ADD that did not come,
//	                             remove an older one of another identity after a restore
//	                             the lessee: record a bearer, and the interface that has the address
//	                             the lessee: replace the pin of an IPAMClaim by the pin of the identity
//	                             that gets the address, in one update
//	                             the lessee: mark and remove the pin of a single pod, before it pins
//	                             the address that this pod uses to the pod's identity
//	                             the node of the identity's pod: unmark it and record a bearer when
//	                             taking over
//	                             the node of a pod that asks for a static address: create it for
//	                             that pod, whichever node leases the address; likewise the node of a
//	                             pod whose address another node leases after a restore, or after the
//	                             deletion of its block
//	                             the lessee: create and remove the pin of an external host, and of
//	                             an address of its own interface
//	                             the fencer: create it for a stateless pod without a sandbox whose
//	                             endpoint has the address, in the update that ends the lease
//	                             the surveyor: create it for an address that a pod had before any
//	                             node leased it or that an IPAMClaim names, remove the pin of a single pod,
//	                             or replace it by one with better evidence
//	                             the surveyor: create it for an address that an endpoint from an export
//	                             or a backup requests; only in the controller: replace the pin of its
//	                             waiting pod when no node leases the address
//	                             the collector: mark it, then remove or unmark it, when no pod is
//	                             left and its StatefulSet does not keep it, when no endpoint names
//	                             it and the address is not leased, or when the endpoint leaves it
//	                             out and another node than the pod's leases it
//	endpoint of an identity      the node of its pod: create it, add addresses to it, remove one
//	                             that was placed ahead of an ADD that did not come, or that the pod
//	                             runs without
//	                             the lessee, the collector: create a missing one again for a pin
//	                             that exists, unless it has ended with its owner, or the collector's
//	                             last copy lacks a pinned address
//	                             Kubernetes' garbage collector: delete it with its owner
//	                             the collector: remove addresses whose pins are gone, if the pod that it names is
//	                             gone too, and delete it with the last one
//	                             the collector: note for how long its addresses are kept
//	                             the collector: write the status again that an apply has erased
//	spec of an endpoint          an administrator, a backup tool: request addresses
//	                             the node of its pod, the collector: copy the status into it
//	block                        the first node to claim in it, the surveyor: create it
//	                             the collector: delete an empty one
//	journal                      its node only
//
// The collector, the surveyor and the fencer are in other packages, and may run under
// another account than the agents of nodes: the chart's admission policies refuse an agent
// every write that this table does not give it. They use the same [Block] methods and the
// same guarded updates, so correctness does not depend on there being only one of each.
//
// # An address on its node
//
// A leased address without a journal entry is free or, if it is pinned, treated as
// Retained. These are the states of an entry ([State]) and what changes them:
//
//	                   claim                 ADD
//	not this node's ----------> free -----------------> Assigned
//	       ^                    |  ^                        |
//	       | update             |  | time                   | DEL
//	       | settled      Yield |  +---------- Cooling <----+
//	       |                    v
//	       +---------------- Yielding
//
// and for an identity
//
//	         ADD            pin and endpoint are written
//	free ----------> Placing -------------------------> Assigned <--- taken over from
//	                  |   |                              |    ^       another node
//	     no endpoint  |   | an endpoint              DEL |    | ADD: same UID, or
//	     names it     |   | names it                     v    | confirmed by a read
//	                  |   +--------------------------> Retained
//	                  v                                  |  |
//	               Cooling <-----------------------------+  +---> not this node's:
//	                            the pin is gone                   taken over by another
//
// Each state is divided into phases ([Phase]). These are their transitions:
//
//	          Prepare                 ADD
//	Retained ---------> Assigned, -----------> Assigned, ------> Retained or Cooling
//	                    Prepared               Answered    DEL
//
//	     Prepare, first address       ADD
//	free ---------------------> Assigned, ------> Assigned
//	                            Ahead
//	                              |  GiveUp, or no ADD comes
//	                              +-------------------------> Placing, GivenUp ----> Cooling
//	                                                                           Tidy
//
//	journal lost        Assigned, end of the pod
//	------------------> SandboxUnknown ------------------------> Retained or Cooling
//
//	          DEL                 next ADD of the identity
//	Placing ------> Placing, ----------------------------------> Placing
//	                GivenUp  ----------------------------------> Retained or Cooling
//	                              Tidy, after a minute
//
//	          SetAside
//	Assigned ----------> Cooling, InConflict ------------------> free
//	                                           time
//
//	          Adopt                    the pin is certain
//	Assigned -------> Assigned, ----------------------------> Assigned, sticky
//	                  Pinning
//	                     |     ^
//	       end of the    |     | next sandbox
//	       last sandbox  v     | of the pod
//	                  Placing, GivenUp ---------------------> as above
//
// An entry is Moved ([Entry].Moved) while another node has the lease, and a DEL is still to
// come. Before [Lessee.Start] only this field says so: such an address is neither answered
// nor claimed back after a restore of the cluster. After the loss of a journal, a pod that a pin
// records as a bearer gets such an entry again, so that its node can take the lease back ([Lessee.TakeBack]).
//
// In any state the pool of an address may be unknown after the journal was lost
// ([Entry.PoolKnown]). An ADD is not answered with such an address, unless its pod asks for
// that very address.
//
// In detail, with the order of the writes to disk (D) and cluster (C):
//
//	free      -> Assigned   ADD                         D, then the answer
//	free      -> Placing    ADD of an identity          D, then C: pin, C: endpoint
//	Placing   -> Assigned   both are certain            D, then the answer
//	Assigned  -> Assigned   Adopt: sticky from then on  D, C: pin, D, C: endpoint
//	Assigned  -> Placing    DEL while Adopt pins it     D, then the answer
//	Assigned  -> Retained   DEL, sticky                 D, then the answer
//	Assigned  -> Cooling    DEL, otherwise              D, then the answer
//	Retained  -> Assigned   same UID: no request        D, then the answer
//	Retained  -> Assigned   other UID: C, two reads     C, D, then the answer
//	(none)    -> Retained   to be taken over            D, then C: an update
//	Retained  -> Assigned   taken over                  D, then the answer
//	Retained  -> Cooling    C: the pin is gone          C, D
//	Placing   -> Cooling    C: the pin is withdrawn     C, D
//	Assigned  -> Cooling    set aside, not sticky       D, then the answer
//	Cooling   -> free       time, or the sandbox is     D with the next write
//	                        seen to be gone
//	free      -> Yielding   Yield                       D, then C: the lease ends
//	Yielding  -> (none)     that update is settled      D
//
// A DEL leaves a Placing entry in its state, because the pin may or may not exist.
// The next pod of the identity continues the placement, or [Lessee.Tidy] settles
// it after a minute.
//
// A StatefulSet pod's first address may be placed before its ADD, if the pod itself
// names interface and pools ([Request].PlaceAhead, ahead.go). It is the identity's only
// when an ADD has asked for it. Otherwise its pin is withdrawn, although an endpoint names
// it.
//
// A retained address goes the same way if the caller evicts it ([Lessee.Evict]). The agent does so
// only in a pool with a part for each node: no other node can use the address, and no pod of the
// identity is on this one. A node that has replaced another one first inherits such an address.
//
// A DEL does not say that the interface is gone, so an address cools down. If the caller sees that the
// sandboxes that had it last are gone, it may end the cool-down ([Lessee.EndRest]). An address that is kept
// for the next sandbox of its pod, or that is in conflict, continues to cool down.
//
// A pod may get its addresses before it has an identity: a user creates the pod, and
// a StatefulSet adopts it afterwards. [Lessee.Adopt] then pins the addresses that the
// pod has, in the order of a placement, while the pod goes on using them. If the identity
// has other addresses from an earlier pod, the running pod's addresses replace them, as after
// a change of pools: the endpoint names the new ones, and the pins of the old ones are
// removed. If the pod ends before its pins and its endpoint are written, a next pod on
// the same node goes on with the addresses, and one on another node may get new ones. A
// pod that its StatefulSet leaves behind keeps its addresses until it ends.
//
// [Lessee.SetAside] handles an address that an external host uses.
// The address cools down for longer, no pod's next ADD gets it, and it stays
// leased to this node, so that other nodes do not assign it and meet the same
// host. A sticky address stays with its identity. An operator may end this cool-down
// when the host has left the address ([Lessee.EndConflict]).
//
// An ADD may come late, from a plugin that its runtime has given up, for a sandbox
// that no longer exists. The lessee cannot know which of a pod's sandboxes is
// alive. So an entry records all sandboxes that have asked for the address, and
// the address is released by the last DEL among them. [Lessee.ReleaseGone] releases
// the address of a pod that is gone or finished if the caller has seen that each of its
// sandboxes is gone.
//
// # What ADD costs
//
//	free address here, no identity       0 reads, 0 writes
//	  a bare pod that could be adopted   1 read, for at most a second
//	same pod UID again                   0 reads, 0 writes
//	a pod's first NIC of DRANET          1 read more, of the Node
//	identity's address retained here     2 reads, by Prepare ahead of ADD
//	identity moved                       3 reads, 1 write, by Prepare ahead of ADD
//	  to where others of its block are   2 reads, 1 write
//	identity placed for the first time   1 read, 2 writes, by Prepare ahead of ADD if the
//	                                     pod names interface and pools
//	  with an endpoint from a backup     2 reads, 3 writes
//	a virtual machine's next pod         as for an identity, 1 read for each earlier bearer, and
//	                                     1 write where the address is retained here
//	a static address that is free: as above, and 2 reads and 4 writes where another node
//	  holds it as a spare
//	no free address here: a claim        1 read, 1 write, shared by all waiting pods
//	no address to claim: a list of       1 list, shared by all waiting pods
//	  blocks with free addresses
//
// Conflicts, marks and lost answers cost more. A DEL makes no request. While pods
// wait for an exhausted pool, their node lists blocks with free addresses at most
// twice a second, reads at most two full blocks a second, and claims in the blocks
// that were listed. That takes a read and a write for each block. If another node
// has emptied a block first, it takes one read, or a failed write and two reads.
// The cost is the same for one pod and for fifty, and for a pool of any size. In a pool that
// is known to be leased out, the list comes before the reads.
//
// After a connection to the API server has ended, the next request waits for two reads,
// which all requests share: the election's Lease, and the block of this node that was
// changed last (the agent's check for a restore of etcd). A new agent reads the Lease alone.
//
// # What settles a lost answer
//
// An update without an answer may have taken effect, may land later as long as its
// version stands, or may never land. A read decides this only if it shows a later
// version. Use of a leased address writes nothing, so the version of its block may
// stay the same for long, and an old yield could land on an address that is in use.
// Such an update is therefore settled by another guarded update of the same
// object. If that succeeds, the lost one can no longer land. If it conflicts, some
// update has landed, and the node reads and computes again. Until then the node
// does not rely on the outcome:
//
//	yield       the entry stays Yielding, also after a crash; the address is not
//	            free
//	claim       the lease is not this node's until a read or a watch shows it
//	adoption    the entry stays Pinning; the next attempt reads the block, and pins the
//	            address once more
//	pin         the entry stays Placing; the address goes to no other identity,
//	            and a node that gives the placement up pins the address once more
//	            and withdraws that pin
//	endpoint    the next attempt is a guarded write of the same endpoint
//	take-over   sent again for the version that the next read shows
//	withdrawal  the mark shows, or the pin is whole; the entry stays
//	unmarking   the pod is not answered before it is certain
//
// An update that would change nothing is not sent. That is safe if the desired
// state was read from the cluster after the question arose. The rules above ensure
// it: a pin whose removal may be under way has a mark.
//
// # A restore of etcd
//
// If etcd is restored from a snapshot, all objects are as they were, and the journals and
// the running pods are not. So the journals are right. The caller notices the restore,
// begins with a new [Lessee], which remembers no version, and calls [Lessee.Restate]
// before [Lessee.Start]:
//
//   - Leases of addresses that the journal does not have end. Another node may have
//     claimed them since the snapshot. So do those of placements whose pin is gone, which another node may have taken over.
//   - Addresses that it has are leased again. If another node leases one of them by the
//     restored state, that node yields it when it replays its own journal. Until then an
//     address in use is pinned to its single pod, so that no third node claims it.
//   - Assigned and retained addresses of identities are pinned again, and their pods are recorded as bearers. A pin that the
//     restored state has for another identity is older, and goes. An address that was free
//     goes back to the identity that has it by the restored state.
//
// The caller then replays the journal into the endpoints. A node may still have an address that another node has
// replaced, so journal and endpoint record with each address the last pod that got it, by the API server's time of its
// creation. The address of the later pod stays, whichever node replays last.
//
// Until every node has had the time for this, no ADD is answered, and neither the collector
// nor the fencer runs. The journal alone is no evidence meanwhile: a pod that it knows may be
// back from the snapshot, and its address may be another pod's since.
//
// The journals are right, too, if a block is deleted by hand: [Lessee.Missing] then leases the
// addresses again that this node's journal has. If no watch reports the deletion, as while the agent
// is down, [Lessee.Reaffirm] does so for the addresses that pods use.
//
// # Concurrency
//
// Calls for one identity, on all its interfaces (for other pods: one pod name and interface), run one at a
// time, [Lessee.Tidy] included, and so do calls that take over addresses of one
// block. [Lessee.Adopt] only excludes Tidy for the same identity, so no ADD waits for
// it. All others run concurrently (keylock.go). [Lessee.Release] never waits for
// another call. An address that a call is about to assign is busy: other calls
// neither pick nor free it. Concurrent changes of one block share an update
// (blockupdate.go), pods that wait for the same pools share a claim (claim.go), and calls
// that wait for the disk share a write (flush.go). No lock is held during a request
// or a write.
//
// # What is not guaranteed
//
//   - Two pods of one identity at once. Kubernetes promises that a StatefulSet pod
//     is gone before its name is used again. If a pod is deleted by force while its
//     node still runs it, two containers can have one address, as with volumes. An
//     ADD for the earlier of the two pods is refused if the node has to ask the
//     cluster, and not if its own journal has the answer. On one node the address stays
//     in use until both sandboxes have ended, if the caller sees them. Once the lease has moved to
//     another node and the identity has ended, any pod may get the address.
//   - One pod for an identity of another kind than a StatefulSet's. A virtual
//     machine that migrates has two pods with its address. The later pod's node
//     takes the lease over, and the earlier pod's node is left with an entry from
//     which it assigns nothing. No other pod gets the address while one of the two
//     is left, because the pin stays until then. An agent of an earlier release drops the bearers
//     when it writes the block. The collector then also keeps the pin for all pods with
//     KubeVirt's label, as that release does, and each agent records its pods again.
//   - Manual changes. If a block is deleted by hand, its lessees lease the addresses
//     again that their journals have, each as soon as its watch reports the deletion. A
//     claim of another node may come first. If an endpoint is deleted, by hand or with an owner that is
//     created again before the collector has run, its identity loses its address
//     if its next pod starts elsewhere, or without the journal, before the endpoint is written
//     again. An address that is kept for a pod that neither exists nor is wanted is given up
//     in this way. If the pod runs without an address of Holdfast, an earlier lessee may write the
//     endpoint again, and its addresses stay for up to two hours. If an earlier Node object of
//     the same name leased the addresses of the pod, they stay leased as long as the pod exists,
//     because no record of all its addresses is left.
//   - The pin of an address that a pod gets although its endpoint lacks it, because the identity has just
//     given it up or the endpoint was deleted. The collector may remove the pin before the endpoint names the
//     address again. Journal and lease keep the address for the pod, and [Lessee.Reaffirm] pins it again,
//     unless the pod ends first, or a pod on another node asks for that static address first.
//   - The network of an address that has no record of it: one from another IPAM, from a pod's
//     status, or from an endpoint of an earlier release. It stays on its interface if a pool of that interface has its
//     subnet, or if none of them exists. An address that was placed ahead lacks the node's link until its
//     endpoint is written again.
//   - An address from another IPAM that only an annotation reports. Its tenant can hide it from the
//     survey, and it does not count in a pool that is closed to the pod's namespace. An address
//     that the survey has pinned to a starting pod stays so until that pod runs or ends.
//   - A lost journal. [Lessee.Start] gets the addresses that pods and endpoints
//     show to be in use. Any other address in use is safe only for the length of the
//     quarantine, unless the caller finds it in a sandbox ([Lessee.Search]).
//     The known ones have an [UnknownSandbox]: they come back when their pod is deleted, or when it has
//     finished and the caller finds them in no sandbox, and not by a DEL. One that does not match the network of a later ADD
//     is replaced, and stays as long, unless it is pinned and in no sandbox. The network status of a pod that has never started may be a
//     copy, so it keeps an address from other pods, but only an ADD that asks for that address gets it. A StatefulSet's
//     pod gets it only if no address is kept for it. Then it is pinned after the answer, as in an adoption, because an
//     unknown sandbox may be using it. A starting pod's kept address follows its network to another interface only if
//     the pod lacks the former interface, or the caller finds the address in no sandbox ([Request.LacksAddress]).
//   - A node that is cut off during a restore of etcd. It goes on assigning the free
//     addresses that it leased before, for at most half a hold-down. If it leased them
//     after the snapshot, other nodes claim them a minute and a half after the restore.
//   - A pod that outlives a restore without its object. Its kubelet ends it within its
//     grace period. If that is longer than a minute and a half, the next pod of its
//     identity may take its address over while it still runs. The same goes for the pods of
//     a Node object that is younger than the snapshot.
//   - A restore within ten seconds of its snapshot. Only nodes whose own blocks have
//     changed since notice it at once. The others learn of it from the Lease, and may claim
//     an address of theirs within these seconds.
//   - Two pods of one virtual machine on one node during a restore. The journal has only the later one,
//     and the restored pin may lack the earlier one.
//   - A journal that is lost in the same restore, and a snapshot from before Holdfast was
//     installed.
//   - Fencing. A fenced node keeps what it has assigned, and the fencer must know
//     that no pod is left there. The node has three duties. It stops new assignments
//     when it has not heard from the cluster ([Lessee.Trust]). It then asks, before
//     it uses its journal, whether its Node object is still the same, if the API
//     server answers. A pod's first NIC always waits for that answer, because DRANET
//     keeps an address that no record may show. And the node writes each of its blocks
//     unchanged before it is trusted again, because an update that ends its lease may be
//     under way. The fencer reads the block before the Node, so it either sees that the
//     node is back or fails with a conflict. An agent that cannot read its replaced Node still answers the next sandbox
//     of a pod from its journal. The fencer therefore pins the addresses of a pod without a sandbox to that pod. It
//     cannot if the pod's endpoint was never written. It also leaves the lease of a pinned address that the endpoint of a
//     running pod lists for a network which the pod lacks, because only a tenant's annotation says that it lacks it.
//   - That a pinned address is leased to the node of its pod. A take-over that is
//     under way when its pod goes may land after a later pod of the identity has
//     confirmed the address on the earlier node. The pin keeps the address from all
//     other pods, and the later pod's next ADD takes it back: each entry records how
//     many addresses the pod was answered with, so a missing one is noticed.
//   - Fairness between nodes. An address that a node yields to an exhausted pool
//     goes to the node that asks at the right moment. An address that becomes free
//     on a node where pods wait stays there. On one node, pods are served in the
//     order in which they came ([Lessee.Await]).
//   - A complete search of a large pool by one call. A claim looks at 64 blocks that
//     are not known to be full, returns [ErrSearching], and the next claim continues
//     from there.
//   - Clocks. The wall clock decides how long addresses cool down, and no other
//     stored state depends on it. If the clock jumps backwards, they cool down for longer. If that of the API server
//     does so between two pods of one name, a restore of etcd may bring back the address of the earlier pod.
//
// # Further exceptions to the promises
//
// The README makes five promises, and docs/production.md has the exceptions that an administrator can cause or
// prevent. The others are those above, and these, which come from the agent and the controller.
//
// A kept address can be lost:
//
//   - After any restore, a kept address can be lost if no pod runs with it, or if the pod's networks or its
//     IPAMClaim have changed since the snapshot. Of two journals with different addresses for one interface, the last replay
//     wins if the pod of one is not recorded, as by an earlier release or after the loss of a journal. A pod that an
//     earlier restore has brought back counts as earlier than the pods that had followed it.
//   - An ADD that gets a kept address in another network or on another interface does not wait for the endpoint's write. If
//     the pod is replaced before that write, by one with yet other networks on another node, the earlier record decides.
//   - The StatefulSet is deleted before a controller has noted its retention in the endpoints, and that controller
//     ends or misses the deletion.
//   - A deletion with --cascade=orphan is noticed by the controller, or by the agent of a pod that runs. If neither
//     sees it, the addresses are released as after an ordinary deletion.
//   - If a request to renumber is withdrawn before the old address is released, the next pod may get that address again.
//   - If an agent fails while it moves an IPAMClaim's address to its virtual machine, or the API server refuses that
//     update, the address is free until the controller pins it again. The controller also keeps an address for an
//     IPAMClaim only a moment after both the status and the pool exist. A pod that gets it before keeps it.
//   - A pool is lost if the controller ends at the moment when it takes the deletion of a pool back, or if the webhook
//     misses the controller's dry run and then refuses the pool. Its pods keep their addresses, and the controller's
//     log has its manifest.
//
// An address stays in use for longer:
//
//   - The address of a former network stays until the next pod runs, if a node without the container node-network
//     loses its journal while the pod starts, or if the snapshot was taken while the pod started.
//   - If an endpoint is deleted, its address stays pinned until its pod ends if the node then loses its journal, or if
//     the pod is an operator's and has no address of Holdfast. The endpoint may have been exported, or an earlier owner's.
//   - If the annotations of several pods name an address that the survey has found for a starting pod, none of them
//     gets it until that pod runs or is deleted, although an endpoint may list it.
//   - While a pod waits for an address on one interface, those of its other interfaces are kept for it for 30 s.
//   - If a virtual machine without any address of Holdfast fails to migrate into a network of it, the address there is
//     released within two hours.
//   - A finished pod whose DEL is lost keeps its address until it is deleted, if its agent has not seen its sandbox.
//     Its automatic pool does not make up for that address.
//   - An exported endpoint ends with its workload only if a controller has seen that workload.
//
// A pod waits, or has other addresses than its pools say:
//
//   - If a bare pod on another node was called db-0, a new StatefulSet's db-0 waits until the old pod's SpiderEndpoint
//     has been garbage-collected.
//   - A kept address does not record its network's link if its pod never started. If that network then moves to
//     another link and subnet, the address stays until the pod is renumbered.
//   - An agent may give a pod an address at the moment when its automatic pool drops it. The address returns to the
//     pool within seconds, unless another pool has got it meanwhile. It still belongs to only one pod.
//
// A record differs from the pod. No Service publishes an address that its block does not confirm:
//
//   - SpiderEndpoints and EndpointSlices are written in the background, so they can list an address that a pod has
//     just lost. The endpoint of an existing pod may keep a lost address that is in no pool any more, or that an earlier
//     Node object of its machine leases. That of a waiting pod of a StatefulSet or a virtual machine may keep a
//     released address until that pod starts.
//   - If a survey finds a lost address in the endpoint of a pod that has no other address of Holdfast, it is pinned and
//     listed until the pod ends. It looks like one from another IPAM, which must not be freed.
//   - A pod that gains or loses its StatefulSet can have addresses of which only some are pinned to its name. Services
//     publish only those that are pinned. If a restored snapshot is older than that change, the pod's endpoint may
//     still record a kept address.
//
// The controller lists a namespace's pods when a virtual machine is deleted whose address an earlier release has
// pinned, at each retry while the endpoint of an existing one has an address without a pin, and every 30 s
// while more than 64 of these pods have addresses from another IPAM or wait for static ones.
//
// # Reading order
//
// Begin with block.go (shared state), journal.go (the node's state) and cluster.go (possible errors). Then
// read lessee.go (ADD and DEL), identity.go, place.go, takeover.go, placenew.go, match.go, bearers.go,
// ahead.go and adopt.go (identities), claim.go, static.go, pinrequest.go, yield.go, tidy.go, reaffirm.go and inherit.go.
// freeblocks.go, held.go and waitqueue.go are for exhausted pools. The name of each test states what it checks.
// Package agent/node simulates whole clusters (sim_test.go) and checks the promises of the README in them,
// and model/ checks small clusters in every order of events.
package lease
