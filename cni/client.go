package cni

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"time"

	"github.com/cenkalti/backoff/v4"
)

// A [Client] returns these errors, or the agent's own [*Error].
var (
	// ErrNoAnswer means that nothing listens on the socket, that the response timed out or was incomplete, or
	// that the response had a 5xx status and no [Error] in its body. The request may have taken effect. A
	// retry is safe.
	ErrNoAnswer = errors.New("the Holdfast agent does not answer")
	// ErrNotUnderstood means that the response does not conform to the agent's API. A retry does not help.
	ErrNotUnderstood = errors.New("the program on the socket is not a Holdfast agent of this version")
)

// Client sends requests to the agent of its node. Only the context of a call limits its duration.
type Client struct {
	// Socket is the path of the agent's unix socket.
	Socket string
	// Patience is how long a request is retried while it fails with
	// ErrNoAnswer. Zero disables retries.
	Patience time.Duration
}

// Add requests the addresses of an interface. The result has at least one
// address, and its prefixes are valid.
func (c *Client) Add(ctx context.Context, request AddRequest) (*AddResult, error) {
	var result AddResult
	if err := c.sendWithRetries(ctx, "POST", PathAdd, request, &result); err != nil {
		return nil, err
	}
	if err := result.validate(); err != nil {
		return nil, fmt.Errorf("%w: %s on %s: %w", ErrNotUnderstood, PathAdd, c.Socket, err)
	}
	return &result, nil
}

// Conflict tells the agent that other hosts use addresses that it has assigned. The result says whether the
// agent has quarantined these addresses.
func (c *Client) Conflict(ctx context.Context, request ConflictRequest) (*ConflictResult, error) {
	var result ConflictResult
	if err := c.sendWithRetries(ctx, "POST", PathConflict, request, &result); err != nil {
		return nil, err
	}
	return &result, nil
}

// Del releases the addresses of an interface. It succeeds if there are none.
func (c *Client) Del(ctx context.Context, request DelRequest) error {
	return c.sendWithRetries(ctx, "POST", PathDel, request, nil)
}

// Check returns an *Error if the addresses are no longer assigned to the pod's interface.
func (c *Client) Check(ctx context.Context, request CheckRequest) error {
	return c.sendWithRetries(ctx, "POST", PathCheck, request, nil)
}

// GC releases the addresses of all pod interfaces in the request's network that the request does not list as
// valid.
func (c *Client) GC(ctx context.Context, request GCRequest) error {
	return c.sendWithRetries(ctx, "POST", PathGC, request, nil)
}

// Status returns whether the agent can serve an ADD.
func (c *Client) Status(ctx context.Context) (*Status, error) {
	var status Status
	if err := c.sendWithRetries(ctx, "GET", PathStatus, nil, &status); err != nil {
		return nil, err
	}
	return &status, nil
}

// sendWithRetries sends a request and retries it for up to c.Patience. It decodes the response into answer, unless
// answer is nil.
func (c *Client) sendWithRetries(ctx context.Context, method, path string, request, answer any) error {
	var body []byte
	if request != nil {
		var err error
		if body, err = json.Marshal(request); err != nil {
			return fmt.Errorf("encode the request to %s: %w", path, err)
		}
	}
	// The error of the last attempt is kept, because backoff.Retry would report only "context deadline
	// exceeded".
	var last error
	if err := backoff.Retry(func() error {
		last = c.sendOnce(ctx, method, path, body, answer)
		if errors.Is(last, ErrNoAnswer) {
			return last
		}
		return backoff.Permanent(last)
	}, c.retryBackOff(ctx)); err != nil {
		return last
	}
	return nil
}

// retryBackOff returns the pauses between attempts. They are short, since a
// restarted agent answers within seconds.
func (c *Client) retryBackOff(ctx context.Context) backoff.BackOff {
	if c.Patience <= 0 {
		return backoff.WithContext(&backoff.StopBackOff{}, ctx)
	}
	return backoff.WithContext(backoff.NewExponentialBackOff(
		backoff.WithInitialInterval(50*time.Millisecond),
		backoff.WithMaxInterval(500*time.Millisecond),
		backoff.WithMaxElapsedTime(c.Patience),
	), ctx)
}

// sendOnce sends the request once.
func (c *Client) sendOnce(ctx context.Context, method, path string, body []byte, answer any) error {
	response, err := roundTrip(ctx, c.Socket, method, path, body)
	if err != nil {
		return c.noAnswerError(err)
	}
	if response.status < 200 || response.status > 299 {
		return c.responseError(path, response)
	}
	if answer == nil {
		return nil
	}
	if err := json.Unmarshal(response.body, answer); err != nil {
		return fmt.Errorf("%w: %s on %s: %w", ErrNotUnderstood, path, c.Socket, err)
	}
	return nil
}

// noAnswerError wraps a connection error in ErrNoAnswer. It strips the *net.OpError, whose message would
// repeat the socket's path.
func (c *Client) noAnswerError(err error) error {
	if outer, ok := errors.AsType[*net.OpError](err); ok {
		err = outer.Err
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("timed out: %w", err)
	}
	// The message is replaced, because go-cni and Multus count a DEL as successful if its error contains "no
	// such file or directory".
	if errors.Is(err, fs.ErrNotExist) {
		err = errors.New("the socket does not exist")
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("the answer is incomplete: %w", err)
	}
	return fmt.Errorf("%w on %s: %w", ErrNoAnswer, c.Socket, err)
}

// responseError converts a response with a status other than 2xx to an error.
func (c *Client) responseError(path string, response *httpResponse) error {
	const serviceUnavailable = 503 // PathAdd documents this status.
	var agentErr Error
	hasAgentErr := json.Unmarshal(response.body, &agentErr) == nil && agentErr.Message != ""
	switch {
	case hasAgentErr && response.status == serviceUnavailable:
		return fmt.Errorf("%w: %w", ErrNoAnswer, &agentErr)
	case hasAgentErr && response.status >= 400:
		return &agentErr
	case response.status >= 500:
		return fmt.Errorf("%w on %s: %s returned %s", ErrNoAnswer, c.Socket, path, response.statusText)
	default:
		return fmt.Errorf("%w: %s on %s returned %s", ErrNotUnderstood, path, c.Socket, response.statusText)
	}
}
