package agent

import "testing"

// The plugin ifacer requests no addresses, and learns the setting from the status.
func TestStatusHasTheSettingForLinkDetection(t *testing.T) {
	s := startServer(t)
	a := s.agent(t, s.node(t, "link-detection").Name, newTestTime())
	for _, want := range []bool{true, false} {
		a.config.EnableLinkDetection = want
		if got := a.cniStatus().LinkDetection; got != want {
			t.Errorf("the status has link detection %t, want %t", got, want)
		}
	}
}
