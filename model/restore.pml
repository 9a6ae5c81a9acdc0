/*
 * This file models a restore of etcd: a snapshot is taken at some moment and restored later. Objects return
 * to their earlier state, but journals and sandboxes do not. Until an agent notices the restore, it gets no
 * responses from the API server and keeps assigning the addresses that it leases. Afterwards it answers from
 * its journal, and replays the journal: first into the block, then into the endpoint. An agent that has
 * noticed assigns no new addresses, and the elected controller pauses, until every agent has replayed its
 * journal and the kubelets have stopped the pods whose objects are gone.
 */

#define journaled(n, a)	(node[n].st[a] != 0 && node[n].st[a] != Yielding && node[n].vle[a] == n + 1)
#define owns(n, a)	(node[n].st[a] == Assigned || node[n].st[a] == Retained)
#define hers(n, a)	(sticky(n, a) || (node[n].st[a] == Cooling && node[n].uid[a] == 0))	/* The entry belongs to web-0. */
#define regains(n, a)	(journaled(n, a) && lessee[a] == 0 && (!has(pins, a) || hers(n, a) || owns(n, a)))
#ifdef BUG_RESTATE_PINNED	/* An address returns to its old identity, though it was freed and another pod has it now. */
#define older(n, a)	false
#else
#define older(n, a)	(has(tp, a) && !hers(n, a))
#endif

inline restate(n, takeOver) {
	fromBlock();
	for (i : 0 .. ADDRS - 1) {
		if
		:: !journaled(n, i) ->
#ifndef BUG_KEEPS_OLD_LEASES
			if :: tle[i] == n + 1 -> tle[i] = 0 :: else fi
#endif
		:: journaled(n, i) && has(tp, i) && !hers(n, i) && !owns(n, i)	/* web-0 regains the address. */
		:: journaled(n, i) && !(has(tp, i) && !hers(n, i) && !owns(n, i)) ->
			if
			:: tle[i] == 0 || tle[i] == n + 1 || (takeOver && has(tp, i) && hers(n, i) && node[n].st[i] == Assigned && node[n].cont[i] != 0) ->
				tle[i] = n + 1;
				if :: older(n, i) -> tp = tp & ~set(i); tm = tm & ~set(i) :: else fi;
				if :: owns(n, i) && hers(n, i) -> tp = tp | set(i); tm = tm & ~set(i) :: else fi
			:: else		/* The other lessee will yield the address. */
			fi
		fi
	}
	i = 0;
	printf("n%d    restates: lessees %d %d, pins %d, marks %d\n", n, tle[0], tle[1], tp, tm);
	if :: !asBlock -> toBlock() :: else fi
}

proctype Restate(byte n) {
	do
	:: d_step { node[n].phase == Unaware ->
		printf("n%d    notices that the API server was set back\n", n);
		breakOff(n);
		for (i : 0 .. ADDRS - 1) {	/* The journal says which addresses the node leases, and which leases have moved. */
			node[n].vle[i] = ((node[n].st[i] != 0 && !(node[n].st[i] == Assigned && !leased(n, i))) -> n + 1 : 0)
		}
		i = 0;
		node[n].vp = 0; node[n].vm = 0; node[n].trusted = 0; node[n].vfresh = 0;
		node[n].phase = Aware }
	:: d_step { node[n].phase == Aware -> restate(n, true); node[n].phase = Leased }
	:: d_step { node[n].phase == Leased ->
		for (i : 0 .. ADDRS - 1) {
			if
			:: owns(n, i) && hers(n, i) && epAddr != i ->
				printf("n%d    the endpoint names a%d again\n", n, i);
				epAddr = i; epUID = node[n].uid[i]
			:: else
			fi
		}
		i = 0; pointerMoved();
		node[n].phase = Restated }
	:: d_step { node[n].phase == Restated && (regains(n, 0) || regains(n, 1)) -> restate(n, false) }
	:: d_step { node[n].phase == Restated && era == GoesOn ->
		printf("n%d    new assignments\n", n);
		/* Another node may have replayed the address too, for an earlier or a later pod of web-0. */
		outrun = outrun || (pod[0].live && pod[0].node == n && lessee[pod[0].addr] != n + 1);
		node[n].phase = 0; see(n);
#ifndef BUG_RETAINED_STAYS
		for (i : 0 .. ADDRS - 1) {
			if :: node[n].st[i] == Retained && !leased(n, i) -> drop(n, i) :: else fi
		}
		i = 0;
#endif
		promises() }
	od
}

/* podsGoBack restores the Pod objects. The sandbox of a pod that loses its object keeps running. */
inline podsGoBack() {
	for (i : 0 .. PODS - 1) {
		if
		:: pod[i].uid != snap.pod[i] ->
			if
			:: pod[i].live ->
				orphan[i].uid = pod[i].uid; orphan[i].node = pod[i].node;
				orphan[i].addr = pod[i].addr; orphan[i].cont = pod[i].cont
			:: else
			fi;
			if :: i == 0 -> outrun = 0 :: else fi;
			pod[i].uid = snap.pod[i]; pod[i].node = snap.at[i]; pod[i].live = 0; pod[i].addr = 0;
			pod[i].cont = 0; pod[i].adding = 0; pod[i].used = 0; pod[i].prepared = 0
		:: else
		fi;
		snap.pod[i] = 0; snap.at[i] = 0
	}
	i = 0
}

inline endOrphan(q) {
	printf("n%d    uid %d c%d: the kubelet ends the sandbox of a pod without an object\n", orphan[q].node, orphan[q].uid, orphan[q].cont);
	sentDel(orphan[q].node, orphan[q].uid, orphan[q].cont);
	orphan[q].uid = 0; orphan[q].node = 0; orphan[q].addr = 0; orphan[q].cont = 0
}

#define inPhase(x)	(node[0].phase == x && node[1].phase == x)
#define noOrphan	(orphan[0].uid == 0 && orphan[1].uid == 0 && orphan[PODS - 1].uid == 0)
#define noRegains	(!regains(0, 0) && !regains(0, 1) && !regains(1, 0) && !regains(1, 1))
#ifdef BUG_NO_HOLD		/* An agent resumes as soon as the journals are replayed. */
#define over90s	inPhase(Restated)
#else
#define over90s	(inPhase(Restated) && noOrphan && noRegains)
#endif

proctype Restore() {
	do
	:: d_step { era == 0 ->
		printf("      a snapshot: lessees %d %d, pins %d, marks %d, endpoint a%d\n", lessee[0], lessee[1], pins, marks, epAddr);
		snap.le[0] = lessee[0]; snap.le[1] = lessee[1]; snap.p = pins; snap.m = marks;
		snap.addr = epAddr; snap.uid = epUID; snap.w = wanted;
		for (i : 0 .. PODS - 1) { snap.pod[i] = pod[i].uid; snap.at[i] = pod[i].node }
		i = 0;
		era = Taken }
	:: d_step { era == Taken ->
		printf("      the snapshot is restored\n");
		for (k : 0 .. NODES - 1) { breakOff(k); node[k].phase = Unaware }
		for (k : 0 .. COLLECTORS - 1) { rest(k) }
		k = 0; ppc = 0; pgFresh = 0;
#if LOSSES
		for (k : 0 .. LOSSES - 1) { clearLate(k) }
		k = 0;
#endif
		lessee[0] = snap.le[0]; lessee[1] = snap.le[1]; pins = snap.p; marks = snap.m;
		epAddr = snap.addr; epUID = snap.uid;
		home = ((wanted && snap.w) -> home : None);
		wanted = snap.w; scales = (wanted -> SCALES - 1 : SCALES);
		snap.le[0] = 0; snap.le[1] = 0; snap.p = 0; snap.m = 0; snap.addr = 0; snap.uid = 0; snap.w = 0;
		podsGoBack();
		era = SetBack; promises() }
	:: d_step { orphan[0].uid != 0 -> endOrphan(0) }
	:: d_step { orphan[1].uid != 0 -> endOrphan(1) }
	:: d_step { era == SetBack && over90s -> era = GoesOn }
	od
}
