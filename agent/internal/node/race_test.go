//go:build race

package node

const detectsRaces = true
