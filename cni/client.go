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
	return fetch[AddResult](ctx, c, "POST", PathAdd, request)
}

// Conflict tells the agent that other hosts use addresses that it has assigned. The result says whether the
// agent has quarantined these addresses.
func (c *Client) Conflict(ctx context.Context, request ConflictRequest) (*ConflictResult, error) {
	return fetch[ConflictResult](ctx, c, "POST", PathConflict, request)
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
	return fetch[Status](ctx, c, "GET", PathStatus, nil)
}

// Release asks the agent to release an address.
func (c *Client) Release(ctx context.Context, request ReleaseRequest) (*ReleaseResult, error) {
	return fetch[ReleaseResult](ctx, c, "POST", PathRelease, request)
}

// fetch sends a request whose response has a body.
func fetch[Answer any](ctx context.Context, c *Client, method, path string, request any) (*Answer, error) {
	var answer Answer
	if err := c.sendWithRetries(ctx, method, path, request, &answer); err != nil {
		return nil, err
	}
	return &answer, nil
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
	var pauses backoff.BackOff = &backoff.StopBackOff{}
	if c.Patience > 0 {
		// The pauses are short, since a restarted agent answers within seconds.
		pauses = backoff.NewExponentialBackOff(
			backoff.WithInitialInterval(50*time.Millisecond),
			backoff.WithMaxInterval(500*time.Millisecond),
			backoff.WithMaxElapsedTime(c.Patience))
	}
	// The error of the last attempt is kept, because backoff.Retry would report only "context deadline
	// exceeded".
	var last error
	_ = backoff.Retry(func() error {
		if last = c.sendOnce(ctx, method, path, body, answer); errors.Is(last, ErrNoAnswer) {
			return last
		}
		return nil
	}, backoff.WithContext(pauses, ctx))
	return last
}

// sendOnce sends the request and decodes the answer. It validates the answer if its type has a method for that.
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
	err = json.Unmarshal(response.body, answer)
	if checked, ok := answer.(interface{ validate() error }); ok && err == nil {
		err = checked.validate()
	}
	if err != nil {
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
