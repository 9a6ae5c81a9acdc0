package install

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"github.com/holdfast-ipam/holdfast/internal/network/cniconf"
)

var errMultusStarts = errors.New("the plugin has not been tried yet")

// multusReady is the content of the state file while pods can start. Any other content says why they cannot.
const multusReady = "ready"

// multusState tells the kubelet's probe and the log whether pods can start through Multus.
type multusState struct {
	path string
	log  *slog.Logger
	last string
}

// report records a new state. A nil problem means that pods can start.
func (s *multusState) report(problem error) {
	state := multusReady
	if problem != nil {
		state = problem.Error()
	}
	if s.path != "" {
		if err := cniconf.WriteFileIfChanged(s.path, []byte(state), 0o644); err != nil {
			problem, state = err, err.Error()
		}
	}
	switch {
	case state == s.last, errors.Is(problem, errMultusStarts):
	case problem != nil:
		s.log.Warn("Multus' configuration is not up to date, retrying", "err", problem)
	default:
		s.log.Info("Multus' configuration is up to date")
	}
	s.last = state
}

// CheckMultusReady returns why pods cannot start through the Multus that MaintainMultusConf has installed, or nil.
func CheckMultusReady(statePath string) error {
	state, err := os.ReadFile(statePath)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return errMultusStarts
	case err == nil && string(state) != multusReady:
		return errors.New(string(state))
	}
	return err
}
