package readiness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestHandover_TransfersOnlyFromAStartingLeaderToAReadyPeer(t *testing.T) {
	const term, never = time.Minute, time.Hour
	for _, c := range []struct {
		name                     string
		leaderReady, othersReady time.Duration // since the start of the term
		failures                 int           // of the first transfers
		want                     []string
	}{
		{"the leader is ready", 0, 0, 0, nil},
		{"the leader becomes ready soon", time.Second / 2, 0, 0, nil},
		{"all peers start together", 4 * time.Second, 2 * time.Second, 0, nil},
		{"no peer is ready", never, never, 0, nil},
		{"the leader becomes ready first", 21 * time.Second, 22 * time.Second, 0, nil},
		{"only the others are ready", never, 0, 0, []string{"2 at 1s"}},
		{"the others become ready first", never, 22 * time.Second, 0, []string{"2 at 26s"}},
		{"one transfer fails", never, 0, 1, []string{"2 at 1s", "3 at 1s"}},
		{"all transfers fail at first", never, 0, 2, []string{"2 at 1s", "3 at 1s", "2 at 16s"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, endTerm := context.WithTimeout(t.Context(), term)
				defer endTerm()
				start := time.Now()
				var got []string
				err := Handover{
					HasBeenReady: func() bool { return time.Since(start) >= c.leaderReady },
					Successors: func(context.Context) []raftfsm.Member {
						if time.Since(start) < c.othersReady {
							return nil
						}
						return []raftfsm.Member{{ID: 2}, {ID: 3}}
					},
					Transfer: func(_ context.Context, to raftfsm.PeerID) error {
						if got = append(got, fmt.Sprintf("%d at %v", uint64(to), time.Since(start))); len(got) <= c.failures {
							return errors.New("the peer did not take over")
						}
						endTerm()
						return nil
					},
					Log: slog.New(slog.DiscardHandler),
				}.Run(ctx)
				if err != nil || ctx.Err() == nil {
					t.Errorf("Run returned %v after %v, want nil at the end of the term", err, time.Since(start))
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("transfers: got %q, want %q", got, c.want)
				}
			})
		})
	}
}
