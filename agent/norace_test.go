//go:build !race

package agent

const detectsRaces = false
