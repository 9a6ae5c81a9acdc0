package driver

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strings"
)

// ForEachRequestCount calls visit for each series of the metric holdfast_api_requests_total that a program serves at an address.
func ForEachRequestCount(ctx context.Context, address string, visit func(cause, verb, resource string, n int)) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/metrics", nil)
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	for lines.Scan() {
		labels, ok := strings.CutPrefix(lines.Text(), "holdfast_api_requests_total{")
		if !ok {
			continue
		}
		var cause, resource, verb string
		var n float64
		if _, err := fmt.Sscanf(labels, "cause=%q,resource=%q,verb=%q} %g", &cause, &resource, &verb, &n); err != nil {
			return fmt.Errorf("%s: %w", lines.Text(), err)
		}
		visit(cause, verb, resource, int(n))
	}
	return lines.Err()
}
