package survey

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/kube/identity"
)

// A caller asks for a new listing as soon as it has the last one, and repeats a call only when it is woken.
func TestSecondListingFollowsAtOnceAndFurtherOnesPause(t *testing.T) {
	for took, want := range map[time.Duration][]time.Duration{
		time.Second:       {0, time.Second, 5 * time.Second, 10 * time.Second, 15 * time.Second},
		10 * time.Second:  {0, 10 * time.Second, 50 * time.Second, 100 * time.Second, 150 * time.Second},
		100 * time.Second: {0, 100 * time.Second, 200 * time.Second, 320 * time.Second, 480 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, zero, woken := New(nil, identity.AddressKeepingRules{}), time.Now(), make(chan struct{}, 1)
			var began []time.Duration
			list := func(context.Context) (*AddressUsageSnapshot, error) {
				began = append(began, time.Since(zero))
				defer time.Sleep(took)
				return &AddressUsageSnapshot{startTime: time.Now()}, nil
			}
			for len(began) < len(want) {
				if _, err := s.listings.newerThan(t.Context(), time.Now(), list); errors.Is(err, ErrBusy) {
					s.WhenReady(func() { woken <- struct{}{} })
					<-woken
				} else if err != nil {
					t.Fatal(err)
				}
			}
			if !slices.Equal(began, want) {
				t.Errorf("listings of %s began at %v, want %v", took, began, want)
			}
		})
	}
}

func TestCallerThatFindsAListingUnderWayIsWokenAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, zero, woken := New(nil, identity.AddressKeepingRules{}), time.Now(), make(chan time.Duration, 1)
		list := func(context.Context) (*AddressUsageSnapshot, error) {
			defer time.Sleep(time.Minute)
			return &AddressUsageSnapshot{startTime: time.Now()}, nil
		}
		go s.listings.newerThan(t.Context(), zero, list)
		synctest.Wait()
		if _, err := s.listings.newerThan(t.Context(), zero, list); !errors.Is(err, ErrBusy) {
			t.Fatalf("got %v, want ErrBusy", err)
		}
		s.WhenReady(func() { woken <- time.Since(zero) })
		if at := <-woken; at != time.Minute {
			t.Errorf("it was woken after %s, and the listing took a minute", at)
		}
	})
}
