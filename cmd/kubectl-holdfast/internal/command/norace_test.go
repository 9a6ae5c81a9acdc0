//go:build !race

package command

const raceSlowdown = 1
