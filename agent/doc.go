// Package agent has the tests of whole agents on a real API server. The agent is in the folders node, journal, inspect
// and internal, and sim simulates whole clusters of agents.
package agent
