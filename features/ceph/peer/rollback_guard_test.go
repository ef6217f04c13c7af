package peer

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func newRollbackGuard(t *testing.T, shared records.Store) *rollbackGuard {
	local := &feature.Peer{Records: shared, Log: slog.New(slog.DiscardHandler)}
	local.Config.StateDir = t.TempDir()
	return &rollbackGuard{Peer: local}
}

// listedSwitches returns what apt's downgrade check reads.
func listedSwitches(t *testing.T, g *rollbackGuard) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(g.Config.StateDir, "ceph-switches"))
	if !errors.Is(err, fs.ErrNotExist) {
		must(t, err)
	}
	return string(text)
}

func TestRollbackGuard_HoldsEveryPeerUntilTheSwitchIsSettled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, shared := t.Context(), newChangeStore().Records
		leader, successor := newRollbackGuard(t, shared), newRollbackGuard(t, shared)
		go func() { _ = successor.run(ctx) }() // It returns no error.
		want := func(when string, g *rollbackGuard, want string) {
			t.Helper()
			synctest.Wait()
			if got := listedSwitches(t, g); got != want {
				t.Errorf("%s: got the volumes %q, want %q", when, got, want)
			}
		}
		must(t, leader.hold(ctx, "v"))
		want("on the leader", leader, "v\n")
		want("on another peer", successor, "v\n")

		errDown := errors.New("there is no metadata server")
		if err := successor.release(ctx, "v", func() error { return errDown }); !errors.Is(err, errDown) {
			t.Errorf("got %v, want %v", err, errDown)
		}
		want("while Ceph is down", successor, "v\n")
		if err := successor.release(ctx, "v", func() error { return leader.hold(ctx, "v") }); !errors.Is(err, records.ErrChanged) {
			t.Errorf("got %v, want %v", err, records.ErrChanged)
		}
		want("after a concurrent switch has begun", successor, "v\n")
		must(t, successor.release(ctx, "v", func() error { return nil }))
		want("after the switch", successor, "")
	})
}

type withoutQuorum struct{ store.Proposer }

func (withoutQuorum) ReadIndex(context.Context) error { return context.DeadlineExceeded }

func TestRollbackGuard_OutlastsARestartWithoutQuorum(t *testing.T) {
	g := newRollbackGuard(t, newChangeStore().Records)
	must(t, g.hold(t.Context(), "v"))
	g.Records = records.Store{Local: newChangeStore().Records.Local, Proposer: withoutQuorum{}}
	if err := g.syncFile(t.Context()); err == nil || listedSwitches(t, g) != "v\n" {
		t.Errorf("got the volumes %q and error %v with an empty store, want the volume and an error", listedSwitches(t, g), err)
	}
}

func TestRollbackGuard_EndsWithTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newRollbackGuard(t, newChangeStore().Records)
		must(t, g.hold(t.Context(), "v"))
		g.Identity.Alone = true // A test restore has no connection.
		m := New(g.Peer, nil)
		go func() { _ = m.rollback.run(t.Context()) }() // It returns no error.
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		must(t, m.lead(ctx))
		if got := listedSwitches(t, g); got != "" {
			t.Errorf("got the volumes %q, want none under a leader that has no connection to Ceph", got)
		}
	})
}
