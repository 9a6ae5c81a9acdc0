//go:debug randseednop=0

package sim

import (
	"bufio"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	mathrand "math/rand"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	utilrand "k8s.io/apimachinery/pkg/util/rand"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/klog/v2"
)

// TestSimulation plays runs.
func TestSimulation(t *testing.T) {
	seed, one := number(t, "SEED")
	n, many := number(t, "SEEDS")
	from, _ := number(t, "FROM")
	first, end, inParent := simShare(t)
	switch {
	case one:
		playAll(t, []uint64{seed}, true, func(simFigures) {})
	case inParent:
		var mine []uint64
		for s := first; s < end; s++ {
			mine = append(mine, s)
		}
		playAll(t, mine, false, func(f simFigures) {
			line, err := json.Marshal(f)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Printf("%s%s\n", simFiguresLine, line)
		})
	case many:
		playOnAllCores(t, from, n)
	default:
		t.Skip("seeds repeat only with tools/fixed-runtime: make sim plays them")
	}
}

// A failing seed is worth nothing if it does not fail again, in its worker and in a process of its own.
func TestSeedIsTheSameRunEachTime(t *testing.T) {
	if !isRuntimeFixed(t) {
		t.Skip("this test is not linked by tools/fixed-runtime: make sim runs it")
	}
	for _, seed := range []uint64{2, 13, 26} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSimulation$")
		cmd.Env = append(os.Environ(), fmt.Sprint("SEED=", seed))
		alone, err := cmd.Output()
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		playAll(t, []uint64{seed}, false, func(f simFigures) {
			here, there := strings.Split(strings.Join(f.log, "\n"), "\n"), strings.Split(string(alone), "\n")
			if difference := firstDifference(here, there[:min(len(here), len(there))]); difference != "" {
				t.Errorf("seed %d is another run each time: %s", seed, difference)
			}
		})
	}
}

// isRuntimeFixed reports whether a map has the same order in each iteration.
func isRuntimeFixed(t *testing.T) bool {
	orders := map[string]bool{}
	synctest.Test(t, func(*testing.T) {
		for range 100 {
			orders[fmt.Sprint(slices.Collect(maps.Keys(maps.Collect(slices.All(make([]bool, 8))))))] = true
		}
	})
	return len(orders) == 1
}

func firstDifference(x, y []string) string {
	for i := range max(len(x), len(y)) {
		if i >= len(x) || i >= len(y) || x[i] != y[i] {
			return fmt.Sprintf("from line %d on:\n%s\nand then:\n%s", i, strings.Join(x[i:min(i+1, len(x))], ""), strings.Join(y[i:min(i+1, len(y))], ""))
		}
	}
	return ""
}

func number(t *testing.T, name string) (n uint64, ok bool) {
	text := os.Getenv(name)
	if text == "" {
		return 0, false
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s=%q is no number", name, text)
	}
	return n, true
}

// simFigures are the figures of some runs.
type simFigures struct {
	Seeds, Steps int
	Faults       map[string]int
	// Seed is the seed of a single run. firstSeeds has, for several runs, the lowest seed with each kind of event.
	Seed       uint64
	firstSeeds map[string]uint64
	log        []string
}

func (f *simFigures) add(more simFigures) {
	f.Seeds += more.Seeds
	f.Steps += more.Steps
	for kind, n := range more.Faults {
		f.Faults[kind] += n
		if first, ok := f.firstSeeds[kind]; !ok || more.Seed < first {
			f.firstSeeds[kind] = more.Seed
		}
	}
}

// playAll plays the seeds one after the other, until one fails, and tells of
// each.
func playAll(t *testing.T, seeds []uint64, print bool, tell func(simFigures)) {
	clients := newSimClients(t)
	for _, seed := range seeds {
		playOne(t, seed, clients, print, tell)
	}
}

// playOne ends the test if the seed fails. With print, the history is printed as it happens, so that it precedes a panic.
func playOne(t *testing.T, seed uint64, clients *simClients, print bool, tell func(simFigures)) {
	var run *sim
	mode := modeOf(t, seed)
	defer func() {
		if tell(simFigures{Seeds: 1, Seed: seed, Steps: run.steps, Faults: run.faults, log: run.log}); run.failed {
			t.Logf("play it again with: make sim MODE=%s SEED=%d", mode, seed)
		}
	}()
	simulate(t, seed, clients, func(h *sim) {
		run, h.prints, h.mode = h, print, mode
		h.play()
	})
}

// simulate calls play on a simulated clock, and prints the history if the run fails.
func simulate(t *testing.T, seed uint64, clients *simClients, play func(*sim)) {
	// One thread, so that a seed is one run: what moves at once moves in the
	// scheduler's order.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	// And no collector amid a run, because it interrupts what runs.
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	defer silenceClientGo()()
	runtime.GC()
	// This replaces crypto/rand for the whole process, where the connections of other tests go on reading it.
	// No such test runs beside seeds that repeat.
	if clients.seedsRepeat {
		cryptotest.SetGlobalRandom(t, seed)
	}
	utilrand.Seed(int64(seed))
	mathrand.Seed(int64(seed)) //lint:ignore SA1019 backoff has no generator of its own
	synctest.Test(t, func(t *testing.T) {
		h := newSim(t, seed, clients)
		defer h.stop()
		if play(h); h.failed && !h.prints {
			fmt.Println(strings.Join(h.log, "\n"))
		}
	})
}

// collectGarbageAtRest bounds the memory of a long run. While all other goroutines wait, that changes no history.
func collectGarbageAtRest() {
	heap := []runtimemetrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	if runtimemetrics.Read(heap); heap[0].Value.Uint64() > heap[1].Value.Uint64()+400<<20 {
		runtime.GC()
	}
}

// silenceClientGo keeps informers from logging their errors, and from pausing after them by the real clock.
func silenceClientGo() (restore func()) {
	handlers, logging := utilruntime.ErrorHandlers, klog.CaptureState()
	utilruntime.ErrorHandlers = nil
	klog.SetSlogLogger(slog.New(slog.DiscardHandler))
	return func() {
		utilruntime.ErrorHandlers = handlers
		logging.Restore()
	}
}

// play is the run of a seed.
func (h *sim) play() {
	h.drawMoods()
	h.foundPast()
	h.inTurn(h.foundCluster, h.foundWorkloads, h.foundControllers)
	if h.mode == modeOne {
		h.playSingleFaults()
	} else {
		h.takeSteps(simSteps)
		h.inTurn(h.quiet, h.giveUpAwaited, h.settle, h.checkUnhindered, h.checkAtRest)
	}
	h.inTurn(h.checkRenumbered, h.checkNodeLoss)
	h.inTurn(h.finish, h.checkPoolStatus, h.agreeOnNames, h.checkPoolsAreReclaimed, h.checkAllReleasesAreLogged, h.checkHistories)
}

func (h *sim) takeSteps(n int) {
	for range n {
		h.inTurn(h.step, h.checkAssignmentLines)
	}
}

// inTurn plays the phases, each followed by the checks that always hold, until the run has failed.
func (h *sim) inTurn(phases ...func()) {
	for _, phase := range phases {
		if !h.failed {
			phase()
			h.check()
		}
	}
}

// checkAtRest lets all pods start, and fails unless all records agree.
func (h *sim) checkAtRest() {
	h.inTurn(h.serve, h.awaitLeakTimers, h.finishCoolDowns, h.agree, h.agreeOnRoutes, h.agreeOnNames, h.checkDuties, h.checkNamingsAtRest, h.checkPlacement, h.checkSubnetIsSettled)
}

// A worker plays consecutive seeds, in a process of its own because a process has one thread for it. Its parent passes
// the first seed and the one after the last by the environment, and gets the figures on lines that begin so. Where a
// seed fails, another process goes on behind it, until simFailures have failed.
const (
	simShareVariable = "HOLDFAST_SIM_SHARE"
	simFiguresLine   = "figures: "
	simFailures      = 10
	// simSeedsPerProcess bounds what a process keeps of the runs that have ended.
	simSeedsPerProcess = 20
	// simMemoryDirectory takes the files that controllers replace at each poll of their Lease. On a disk, that is a
	// quarter of a run's time.
	simMemoryDirectory = "/dev/shm"
)

func simShare(t *testing.T) (first, end uint64, ok bool) {
	text := os.Getenv(simShareVariable)
	if text == "" {
		return 0, 0, false
	}
	if _, err := fmt.Sscanf(text, "%d:%d", &first, &end); err != nil {
		t.Fatalf("%s=%q", simShareVariable, text)
	}
	return first, end, true
}

// playOnAllCores plays n seeds, the first of them from, and prints their figures.
func playOnAllCores(t *testing.T, from, n uint64) {
	if name := os.Getenv("FORBID"); name != "" && !slices.ContainsFunc(listExceptions(t), func(e simException) bool { return e.name() == name }) {
		t.Fatalf("FORBID=%s is no exception of judge_allowances_test.go", name)
	}
	modeOf(t, from) // A misspelt mode ends the test here, and not in each worker.
	workers := uint64(runtime.NumCPU())
	figures := make(chan simFigures)
	result := make(chan error, 1)
	go func() {
		result <- playInProcesses(t, workers, from, from+n, figures)
		close(figures)
	}()
	total, began := simFigures{Faults: map[string]int{}, firstSeeds: map[string]uint64{}}, time.Now()
	progress := began
	for f := range figures {
		total.add(f)
		if time.Since(progress) > 10*time.Second {
			progress = time.Now()
			fmt.Fprintf(os.Stderr, "    %d of %d seeds\n", total.Seeds, n)
		}
	}
	if err := <-result; err != nil {
		t.Errorf("seeds have failed, their histories are above: %v", err)
	}
	fmt.Print(total.table(time.Since(began), workers, listExceptions(t)))
}

// playInProcesses gives the next seeds to whichever core is free, because a seed's number affects how long it takes.
func playInProcesses(t *testing.T, workers, from, end uint64, figures chan<- simFigures) error {
	var group errgroup.Group
	group.SetLimit(int(workers))
	failures := make(chan error, simFailures+workers)
	share := min(simSeedsPerProcess, (end-from+workers-1)/workers)
	for first := from; first < end; first += share {
		group.Go(func() error {
			for next, end := first, min(first+share, end); next < end && len(failures) < simFailures; {
				played, err := simStretch(t, next, end, figures)
				if err != nil {
					failures <- err
				}
				next += max(played, 1)
			}
			return nil
		})
	}
	err := group.Wait()
	for len(failures) > 0 {
		err = errors.Join(err, <-failures)
	}
	return err
}

// simStretch plays some seeds in a process, until one fails, and returns how many.
func simStretch(t *testing.T, first, end uint64, figures chan<- simFigures) (played uint64, err error) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSimulation$", "-test.timeout=0", "-test.v", "-test.gocoverdir="+flag.Lookup("test.gocoverdir").Value.String())
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d:%d", simShareVariable, first, end))
	if unix.Access(simMemoryDirectory, unix.W_OK) == nil {
		cmd.Env = append(cmd.Env, "TMPDIR="+simMemoryDirectory)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	cmd.Stderr = os.Stderr
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	lines := bufio.NewReader(out)
	for {
		line, err := lines.ReadString('\n')
		if text, ok := strings.CutPrefix(line, simFiguresLine); ok {
			var f simFigures
			if err := json.Unmarshal([]byte(text), &f); err != nil {
				return played, errors.Join(err, cmd.Process.Kill(), cmd.Wait())
			}
			played++
			figures <- f
		} else if len(line) > 0 {
			fmt.Print(line)
		}
		if err != nil { // io.EOF when the process has ended
			const exitOfPanic = 2
			if err = cmd.Wait(); cmd.ProcessState.ExitCode() == exitOfPanic {
				return played + 1, fmt.Errorf("a panic has ended a run: play it again with: make sim MODE=%s SEED=%d", modeOf(t, first+played), first+played)
			}
			return played, err
		}
	}
}

// table is the figures as people read them.
func (f *simFigures) table(took time.Duration, workers uint64, exceptions []simException) string {
	var s strings.Builder
	fmt.Fprintf(&s, "%d seeds, %d steps, %.0f steps per second on %d cores\n",
		f.Seeds, f.Steps, float64(f.Steps)/took.Seconds(), workers)
	kinds := slices.Sorted(maps.Keys(f.Faults))
	for _, kind := range kinds {
		if !strings.HasPrefix(kind, simAllowed) && !strings.HasPrefix(kind, simCounted) {
			fmt.Fprintf(&s, "  %-42s %d\n", kind, f.Faults[kind])
		}
	}
	fmt.Fprintln(&s, "Findings of the second level in the mode any, how many seeds had each, and the first of them:")
	for _, kind := range kinds {
		if finding, ok := strings.CutPrefix(kind, simCounted); ok {
			fmt.Fprintf(&s, "  %5d %10d  %s\n", f.Faults[kind], f.firstSeeds[kind], finding)
		}
	}
	fmt.Fprintln(&s, "Each allowance, how many seeds needed it, the first of them, and its class:")
	for _, e := range exceptions {
		kind, first := simAllowed+e.name(), "-"
		if seed, ok := f.firstSeeds[kind]; ok {
			first = fmt.Sprint(seed)
		}
		fmt.Fprintf(&s, "  %-34s %5d %10s  %s\n", e.name(), f.Faults[kind], first, e.class())
	}
	return s.String()
}

// stop ends everything, so that the bubble can end.
func (h *sim) stop() {
	h.calm = true
	h.endProcesses()
	h.drain()
	time.Sleep(time.Hour) // synctest's time: beyond every timer
	h.drain()
}
