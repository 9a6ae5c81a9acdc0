// Package agentapi is the layer through which optional features join the agent of a node. It has the [Parts] that the
// agent offers, and the two interfaces that a feature implements: [Feature] for the agent's life, and [Candidates] for
// one CNI ADD. It may import the layers from base to diagnose.
//
// The agent itself is in the top-level folder agent, where agent/internal/features lists the features.
package agentapi
