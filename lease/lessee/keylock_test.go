package lessee

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func TestKeyLockGoesToCallersInTheOrderOfArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var locks keyLock[string]
		first, err := locks.lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		other, err := locks.lock(t.Context(), "b") // another key does not wait
		if err != nil {
			t.Fatal(err)
		}
		defer other()
		var order []int
		for i := range 4 {
			go func() {
				done, err := locks.lock(t.Context(), "a")
				if err != nil {
					t.Error(err)
					return
				}
				defer done()
				order = append(order, i)
			}()
			synctest.Wait()
		}
		if len(order) > 0 {
			t.Errorf("%v went while another caller had the lock", order)
		}
		first()
		synctest.Wait()
		if want := []int{0, 1, 2, 3}; !slices.Equal(order, want) {
			t.Errorf("they got the lock as %v, want %v", order, want)
		}
	})
}

func TestCallerThatGivesUpLeavesTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var locks keyLock[string]
		first, err := locks.lock(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		impatient, giveUp := context.WithCancel(t.Context())
		last := make(chan func(), 1)
		go func() {
			if _, err := locks.lock(impatient, "a"); !errors.Is(err, context.Canceled) {
				t.Errorf("giving up returned %v", err)
			}
		}()
		synctest.Wait()
		go func() {
			done, err := locks.lock(t.Context(), "a")
			if err != nil {
				t.Error(err)
			}
			last <- done
		}()
		synctest.Wait()
		giveUp()
		synctest.Wait()
		first()
		(<-last)()
		if len(locks.queues) > 0 {
			t.Errorf("a queue is kept: %v", locks.queues)
		}
		if _, err := locks.lock(impatient, "a"); err == nil || len(locks.queues) > 0 {
			t.Errorf("a caller that has given up before gets the lock (%v)", err)
		}
	})
}
