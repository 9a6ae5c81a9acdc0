// Package process reads the CPU time and the memory of running programs.
package process

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
)

// ticks is USER_HZ, the number of clock ticks per second in /proc. It is 100 on every current Linux
// (proc(5)).
const ticks = 100

// CPUSeconds returns the CPU time that the processes have used, together, by
// their user and system time in /proc/PID/stat (proc(5), fields 14 and 15).
func CPUSeconds(pids []int) (float64, error) {
	total := 0
	for _, pid := range pids {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0, err
		}
		// The fields are counted after the command name, which may contain any character.
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		for _, i := range []int{11, 12} {
			n, err := strconv.Atoi(fields[i])
			if err != nil {
				return 0, fmt.Errorf("/proc/%d/stat: %w", pid, err)
			}
			total += n
		}
	}
	return float64(total) / ticks, nil
}

// Memory is the resident memory of a process, in KiB.
type Memory struct {
	// Peak is the peak resident set size (VmHWM in /proc/PID/status). It includes the pages of the
	// executable, which other processes share.
	Peak int
	// Others is the second highest Peak among the processes.
	Others int
	// Own is the current resident size without file-backed pages (RssAnon).
	Own int
}

// MemoryOf returns the maximum of each figure over the processes.
func MemoryOf(pids []int) (Memory, error) {
	var most Memory
	for _, pid := range pids {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			return most, err
		}
		var of Memory
		for key, to := range map[string]*int{"VmHWM:": &of.Peak, "RssAnon:": &of.Own} {
			_, rest, _ := strings.Cut(string(status), key)
			if _, err := fmt.Sscan(rest, to); err != nil {
				return most, fmt.Errorf("/proc/%d/status tells no %s %w", pid, key, err)
			}
		}
		most = Memory{
			Peak:   max(most.Peak, of.Peak),
			Others: max(most.Others, min(most.Peak, of.Peak)),
			Own:    max(most.Own, of.Own),
		}
	}
	return most, nil
}
