//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-ipam/holdfast/internal/testing/apitest"
)

// timeAnswers sends an agent DRANET's request for 100 new cards of a running pod, one and then 50 at once.
func (s *scenario) timeAnswers(pool string) {
	node := s.workers()[0]
	socket := "/proc/" + s.shell(`docker inspect --format '{{.State.Pid}}' "$1"`, node) + "/root" + dranetSocket
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	s.bare("timed", template("timed", "", noAnnotations, onNode(node)))
	pod := s.ready("timed", 1)[0]
	for _, atOnce := range []int{1, 50} {
		var group errgroup.Group
		group.SetLimit(atOnce)
		took := make([]time.Duration, 100)
		for i := range took {
			device := fmt.Sprintf("e%d-%d", atOnce, i)
			body := strings.Replace(apitest.CardRequest(&pod, device, pool), `"cards"`, `"`+device+`"`, 1) // a claim for each
			group.Go(func() error {
				began := time.Now()
				answer, err := client.Post("http://localhost/GetProfileConfig", "application/json", strings.NewReader(body))
				if err != nil {
					return err
				}
				defer answer.Body.Close()
				text, err := io.ReadAll(answer.Body)
				if took[i] = time.Since(began); answer.StatusCode != http.StatusOK {
					return fmt.Errorf("%s: %s", answer.Status, text)
				}
				return err
			})
		}
		s.must(group.Wait())
		slices.Sort(took)
		s.Logf("%d at once: %d answers, median %.1f ms, 95th percentile %.1f ms", atOnce, len(took), took[50].Seconds()*1000, took[95].Seconds()*1000)
	}
	s.must(s.kubectl("", "delete", "pod", pod.Name)) // without any release
	s.counts(patience, pool, 0)
}
