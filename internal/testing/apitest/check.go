package apitest

import (
	"context"
	"errors"
	"testing"
	"time"
)

// checkLimit is how long [Eventually] waits: hosts that run tests may be busy.
const checkLimit = time.Minute

// Must returns the value of a call, and ends the test if the call failed.
func Must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// Eventually repeats check until it returns an empty text, as [Await] does. After a minute it ends the
// test with the last problem that check returned. It may be called in a cleanup.
func Eventually(t testing.TB, check func() (problem string)) {
	t.Helper()
	err := Await(context.WithoutCancel(t.Context()), checkLimit, "a check passes", func(context.Context) error {
		if problem := check(); problem != "" {
			return errors.New(problem)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Check fails the test if err is not nil. Any goroutine may call it.
func Check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Error(err)
	}
}
