package coordinator

import (
	"context"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/raftfsm"
)

func TestPin_KeepsASetUntilItIsUnpinned(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	write := func(ids ...string) {
		for _, id := range ids {
			must(t, f.WriteSet(ctx, sitebackup.Set{ID: id}))
		}
	}
	remaining := func() string {
		s, err := f.open(ctx, sitebackup.ReadWrite)
		must(t, err)
		must(t, f.applyRetention(ctx, s, func(string) bool { return false }))
		sets, err := f.Sets(ctx)
		must(t, err)
		return strings.Join(setHistory(sets).ids(anySet), " ")
	}
	write("a", "b")
	result, err := f.pin(ctx, sitebackup.SetRequest{Set: sitebackup.LatestSet})
	must(t, err)
	wantEqual(t, "result", result, sitebackup.PinResult{Set: "b", Pinned: true})
	_, err = f.pin(ctx, sitebackup.SetRequest{Set: "../x"})
	wantText(t, err, "does not exist")

	write("c", "d")
	f.runs.Records = newRecords() // A restore replaces the store.
	wantEqual(t, "sets", remaining(), "d b")
	wantText(t, f.delete(ctx, sitebackup.SetRequest{Set: "b"}), "controld backup unpin b")
	_, err = f.unpin(ctx, sitebackup.SetRequest{Set: "b"})
	must(t, err)
	wantEqual(t, "sets without the pin", remaining(), "d")
}

func TestPin_WorksDuringABackupButNotDuringADeletion(t *testing.T) {
	f, request, started := newFixtureWithoutRestic(t), sitebackup.SetRequest{Set: "a"}, make(chan struct{})
	must(t, f.WriteSet(t.Context(), sitebackup.Set{ID: "a"}))
	f.job = func(ctx context.Context) ([]sitebackup.VolumeResult, error) {
		close(started)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	_, err := f.create(t.Context(), false)
	must(t, err)
	<-started
	_, err = f.pin(t.Context(), request)
	must(t, err)

	f.pruning.Lock()
	defer f.pruning.Unlock()
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = f.pin(ended, request)
	wantText(t, err, "old sets are being removed")
}

func TestPin_RefusedWhileAPeerIgnoresPins(t *testing.T) {
	f, request := newFixture(t), sitebackup.SetRequest{Set: "a"}
	must(t, f.WriteSet(t.Context(), sitebackup.Set{ID: "a"}))
	f.version = "v1.37.3+tripod.0.2.0.git20270108000000"
	for version, wantRefusal := range map[string]bool{
		"v1.37.3+tripod.0.2.0": true, "v1.37.3+tripod.0.2.0.git20270104222146": true, f.version: false, "v1.37.3+tripod.0.3.0": false,
	} {
		f.members = func() []raftfsm.Member {
			return []raftfsm.Member{{Name: "a", Version: f.version}, {Name: "b", Version: version}}
		}
		_, err := f.pin(t.Context(), request)
		if wantRefusal {
			wantText(t, err, "peer b runs 0.2.0")
		} else {
			must(t, err)
		}
		_, err = f.unpin(t.Context(), request)
		must(t, err)
	}
}
