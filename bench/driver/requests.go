package driver

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// ForEachRequestCount calls visit for each series of the metric holdfast_api_requests_total that a program serves at an address.
func ForEachRequestCount(ctx context.Context, address string, visit func(cause, verb, resource string, n int)) error {
	return forEachSample(ctx, address, "holdfast_api_requests_total{", func(sample string) error {
		var cause, resource, verb string
		var n float64
		_, err := fmt.Sscanf(sample, "cause=%q,resource=%q,verb=%q} %g", &cause, &resource, &verb, &n)
		if err == nil {
			visit(cause, verb, resource, int(n))
		}
		return err
	})
}

// AllocatedBytes returns how much a program has allocated since its start, whether or not it has freed it.
func AllocatedBytes(ctx context.Context, address string) (n float64, err error) {
	err = forEachSample(ctx, address, "go_memstats_alloc_bytes_total ", func(sample string) (err error) {
		n, err = strconv.ParseFloat(sample, 64)
		return err
	})
	return n, err
}

// forEachSample calls visit with the rest of each line of a program's metrics that has a prefix.
func forEachSample(ctx context.Context, address, prefix string, visit func(string) error) error {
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
		if sample, ok := strings.CutPrefix(lines.Text(), prefix); ok {
			if err := visit(sample); err != nil {
				return fmt.Errorf("%s: %w", lines.Text(), err)
			}
		}
	}
	return lines.Err()
}
