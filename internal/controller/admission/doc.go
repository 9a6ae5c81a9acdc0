// Package admission is the admission webhook. It checks the rules that compare an object
// with others, which a schema cannot do: pools that overlap, a pool that would lose an
// address in use, a network whose name is taken. It also sets the defaults that follow
// from other fields.
//
// [Pool], [Dropped], [ReservedIP], [Network], [DefaultPool] and
// [DefaultReservedIP] are pure functions of objects. [NewHandler] answers the
// API server's requests (admission.k8s.io/v1, AdmissionReview) with them, after quorum
// reads of the other objects.
//
// Four things hold for every rule:
//
//   - An address counts only if a pod asks for it or the pool loses it, and its holder only if
//     that stays. A holder that is on its way out causes a warning.
//   - An update is refused only if it makes the object worse. An object that broke a rule
//     before, because no agent served the webhook, can be labelled, disabled, shrunk and
//     deleted.
//   - No pod start waits for the webhook: it does not judge blocks, endpoints or any status.
//   - Two objects that are applied at the same moment do not see each other, and while no
//     agent can be reached every object passes. The controller shows the broken rules in
//     a condition of the pool. Pods are safe: leases are per address, so two pools that
//     overlap still give each address to one pod.
package admission
