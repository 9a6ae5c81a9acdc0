package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/spf13/pflag"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/klog/v2"

	"github.com/holdfast-ipam/holdfast/internal/base/bounded"
	"github.com/holdfast-ipam/holdfast/internal/base/buildversion"
)

// Program is the main function of an agent or a controller. It runs until ctx ends.
type Program func(ctx context.Context, rc *rest.Config, c Config, log *slog.Logger) error

// Main parses the command line, calls run, and returns the exit code. version is set by the linker. f holds
// the program's own flags. Main adds the flags that all programs share, and uses their values to fill o and
// to build the arguments of run.
func Main(f *pflag.FlagSet, version string, args []string, o *Options, run Program) int {
	o.Version = buildversion.Version(version)
	var conf, kubeconfig string
	var level slog.Level
	f.StringVar(&o.NodeName, "node-name", os.Getenv("NODE_NAME"), "`name` of this node [$NODE_NAME]")
	f.StringVar(&o.Namespace, "namespace", os.Getenv("POD_NAMESPACE"), "`namespace` of this pod [$POD_NAMESPACE]")
	f.StringVar(&o.PodName, "pod-name", os.Getenv("POD_NAME"), "`name` of this pod [$POD_NAME]")
	f.StringVar(&conf, "config", "", "`path` of conf.yml; empty for the defaults")
	f.StringVar(&o.HTTPAddress, "http-address", ":5710", "`address` for /healthz, /readyz and /metrics; empty for none")
	f.StringVar(&o.MetricsAddress, "metrics-address", "", "`address` for /metrics over HTTPS, with the token of an account that may get it; empty to serve it at --http-address to everyone")
	f.StringVar(&kubeconfig, "kubeconfig", os.Getenv("KUBECONFIG"), "`path` of a kubeconfig; empty for the pod's service account [$KUBECONFIG]")
	f.TextVar(&level, "log-level", slog.LevelInfo, "`level`: debug, info, warn or error")
	f.Bool("version", false, "print the version")
	err := f.Parse(args)
	if asked, _ := f.GetBool("version"); asked && err == nil {
		fmt.Println(f.Name(), o.Version)
		return 0
	}
	if err == nil {
		err = validateArgs(f)
	}
	if err == nil {
		err = runUntilSignal(conf, kubeconfig, level, run)
	}
	if err != nil && !errors.Is(err, pflag.ErrHelp) {
		fmt.Fprintln(os.Stderr, f.Name()+":", err)
		return 1
	}
	return 0
}

func validateArgs(f *pflag.FlagSet) error {
	if f.NArg() > 0 {
		return fmt.Errorf("unexpected argument %q: see --help", f.Arg(0))
	}
	for _, name := range []string{"node-name", "namespace", "pod-name"} {
		if f.Lookup(name).Value.String() == "" {
			return fmt.Errorf("--%s is missing: see --help", name)
		}
	}
	return nil
}

func runUntilSignal(conf, kubeconfig string, level slog.Level, run Program) error {
	log := slog.New(newUniqueKeyHandler(slog.NewJSONHandler(os.Stderr, &slog.HandlerOptions{Level: level, ReplaceAttr: bounded.ShortenLogValue})))
	klog.SetSlogLogger(log)
	config, err := LoadConfig(conf)
	if err != nil {
		return err
	}
	var rc *rest.Config
	if kubeconfig == "" {
		if rc, err = rest.InClusterConfig(); err != nil {
			return fmt.Errorf("run in a pod, or set --kubeconfig: %w", err)
		}
	} else if rc, err = clientcmd.BuildConfigFromFlags("", kubeconfig); err != nil {
		return err
	}
	if os.Getenv("GOGC") == "" {
		// The heap grows by 30% between two garbage collections, instead of Go's default of 100%. Memory matters more
		// than CPU, because every node runs an agent that is mostly idle.
		debug.SetGCPercent(30)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	return run(ctx, rc, config, log)
}
