//go:build !race

package node

const detectsRaces = false
