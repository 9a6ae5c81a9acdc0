package command

import (
	"errors"
	"io"
	"slices"
	"strconv"
	"sync"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// dryRun is the value of kubectl's flag --dry-run. Without a value, it is dryRunServer.
type dryRun string

// With dryRunServer, the API server judges the change too. With dryRunClient, it is sent no change at all.
const (
	dryRunNone   dryRun = "none"
	dryRunClient dryRun = "client"
	dryRunServer dryRun = "server"
)

func addDryRunFlag(cmd *cobra.Command, value *dryRun) {
	*value = dryRunNone
	cmd.Flags().Var(value, "dry-run", "change nothing, and say what would happen: client, server or none")
	cmd.Flags().Lookup("dry-run").NoOptDefVal = string(dryRunServer)
	completeFlag(cmd, "dry-run", fixedWords("client", "server", "none"))
}

// Set implements [pflag.Value], as do String and Type. It also takes true and false.
func (d *dryRun) Set(text string) error {
	if isSet, err := strconv.ParseBool(text); err == nil {
		text = map[bool]string{true: string(dryRunServer), false: string(dryRunNone)}[isSet]
	}
	if !slices.Contains([]dryRun{dryRunNone, dryRunClient, dryRunServer}, dryRun(text)) {
		return errors.New("type client, server or none")
	}
	*d = dryRun(text)
	return nil
}

func (d *dryRun) String() string { return string(*d) }

func (*dryRun) Type() string { return "string" }

func (d dryRun) isSet() bool { return d != dryRunNone }

// addConnectionFlags adds kubectl's flags for the connection and for its log. The help shows only the most common ones.
func (s *cliSession) addConnectionFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	s.flags.AddFlags(flags)
	flags.IntVarP(&s.verbosity, "v", "v", 0, "`level` of the log, such as 6 for each request")
	flags.VisitAll(func(f *pflag.Flag) {
		f.Hidden = !slices.Contains([]string{"namespace", "context", "kubeconfig", "v"}, f.Name)
	})
	completeFlag(root, "namespace", s.completeNames(namespaces))
	for _, name := range []string{"context", "cluster", "user"} {
		completeFlag(root, name, s.completeFromKubeconfig(name))
	}
}

// serialWriter lets a command and its concurrent requests write one after the other. It drops what comes after close,
// because some goroutines of client-go still log when their request has returned.
type serialWriter struct {
	mu  sync.Mutex
	out io.Writer
}

func (w *serialWriter) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.out.Write(line)
}

func (w *serialWriter) close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.out = io.Discard
}
