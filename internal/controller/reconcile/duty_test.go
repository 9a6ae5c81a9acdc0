package reconcile

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-ipam/holdfast/internal/kube/watch"
)

func untilDone(ctx context.Context) { <-ctx.Done() }

func TestDutyFailsIfItCannotLastForTheTerm(t *testing.T) {
	refused, ends := errors.New("refused"), func(context.Context) {}
	for name, c := range map[string]struct {
		duty Duty
		want error
	}{
		"it lasts":        {Duty{Feeds: []Loop{untilDone}, Work: []Loop{untilDone}}, nil},
		"it cannot begin": {Duty{Feeds: []Loop{untilDone}, Begin: func() error { return refused }}, refused},
		"a feed ends":     {Duty{Feeds: []Loop{ends}, Work: []Loop{untilDone}}, ErrEnded},
		"one loop ends":   {Duty{Work: []Loop{untilDone, ends}}, ErrEnded},
	} {
		synctest.Test(t, func(t *testing.T) {
			term, end := context.WithTimeout(t.Context(), time.Hour)
			defer end()
			if err := c.duty.Run(term); !errors.Is(err, c.want) || (term.Err() == nil) != (c.want != nil) {
				t.Errorf("%s: it returns %v when the term has ended with %v, want %v", name, err, term.Err(), c.want)
			}
		})
	}
}

func TestDutyBeginsWithFilledCachesAndWorksAfterThat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term, end := context.WithCancel(t.Context())
		blocks, seen := NewBlockCache(namedBlocks{"a", "b"}, 0), 0
		err := Duty{
			Feeds: []Loop{func(ctx context.Context) { time.Sleep(time.Minute); blocks.RunWithContext(ctx) }},
			Needs: []watch.Cache{blocks},
			Begin: func() error { time.Sleep(time.Nanosecond); seen = len(blocks.All()); return nil },
			Work: []Loop{func(context.Context) {
				if end(); seen != 2 {
					t.Errorf("the work starts when the duty has seen %d blocks, want 2", seen)
				}
			}},
		}.Run(term)
		if err != nil {
			t.Error(err)
		}
	})
}
