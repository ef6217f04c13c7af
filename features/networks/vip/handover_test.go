package vip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandover_LeaderLosesItsLink(t *testing.T) {
	always, never := func(int) bool { return true }, func(int) bool { return false }
	from := func(start int) func(int) bool { return func(second int) bool { return second >= start } }
	bouncing := func(second int) bool { return second%3 != 0 }
	for name, c := range map[string]struct {
		leader, b, c func(second int) bool // whether the peer has a link
		refuses      string
		want         []string
	}{
		"the leader has a link":           {always, always, always, "", nil},
		"one other peer has a link":       {never, never, always, "", []string{"c at 3s"}},
		"no peer has a link":              {never, never, never, "", nil},
		"a peer gets its link later":      {never, from(10), never, "", []string{"b at 12s"}},
		"all links return within 2 s":     {from(12), from(10), from(11), "", nil},
		"the leader's link bounces":       {bouncing, always, always, "", nil},
		"the only other link bounces":     {never, bouncing, never, "", nil},
		"one transfer fails":              {never, always, always, "b", []string{"b at 3s", "c at 3s"}},
		"the only transfer keeps failing": {never, always, never, "b", []string{"b at 3s", "b at 13s", "b at 23s"}},
	} {
		synctest.Test(t, func(t *testing.T) {
			term, endTerm := context.WithTimeout(t.Context(), 30*time.Second)
			defer endTerm()
			start := time.Now()
			second := func() int { return int(time.Since(start) / time.Second) }
			var got []string
			Handover{
				HasLink: func() bool { return c.leader(second()) },
				Candidates: func(context.Context) (names []string) {
					if c.b(second()) {
						names = append(names, "b")
					}
					if c.c(second()) {
						names = append(names, "c")
					}
					return names
				},
				Transfer: func(_ context.Context, to string) error {
					got = append(got, fmt.Sprintf("%s at %ds", to, second()))
					if to == c.refuses {
						return errors.New("it lags")
					}
					endTerm()
					return nil
				},
				Log: slog.New(slog.DiscardHandler),
			}.Run(term)
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: got the transfers %q, want %q", name, got, c.want)
			}
		})
	}
}
