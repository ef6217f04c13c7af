package supply

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newReplicator returns the only peer of a cluster, with these items in its catalog in the given order. It is short of space.
func newReplicator(t *testing.T, items ...Item) *Replicator {
	s := store.New(store.Options{})
	shelf, err := OpenBlobStore(t.TempDir(), 1<<20)
	must(t, err)
	shelf.diskSpace = func() (size, free int64) { return 100 << 30, 90 << 30 }
	must(t, shelf.reserveBytes(900<<10))
	k := &Replicator{Shelf: shelf, Records: records.Store{Local: s, Proposer: store.NewLocal(s)}, Keep: func() time.Duration { return 2 * time.Hour }, Log: slog.New(slog.DiscardHandler),
		Needs: func(context.Context) (Needs, error) { return nil, nil }, Others: func() ([]Peer, bool) { return nil, true }}
	for n, i := range items {
		i.Serial = int64(n + 1)
		must(t, k.Records.Write(t.Context(), map[string]any{catalogChangedKey: true, itemsDir + i.Name: i}))
	}
	return k
}

// wantItemsAfterGC runs some hourly collections and checks which items are left.
func wantItemsAfterGC(t *testing.T, k *Replicator, hours int, want ...Item) {
	t.Helper()
	for range hours {
		must(t, k.collectGarbage(t.Context()))
	}
	c, err := k.Catalog()
	must(t, err)
	var names []string
	for _, i := range want {
		names = append(names, i.Name)
	}
	slices.Sort(names)
	if got := slices.Sorted(maps.Keys(c.Items)); !slices.Equal(got, names) {
		t.Fatalf("after %d hours the catalog has %q, want %q", hours, got, names)
	}
}

func TestGarbageCollection_InstalledApplicationVersion(t *testing.T) {
	var versions []Item
	for _, id := range []string{"shop_0.9_all", "shop_1.0_all", "shop_1.1_all"} {
		versions = append(versions, Item{Name: id, Control: "Tripod-Application: kubernetes 1.37\n"})
	}
	for installed, want := range map[string][]string{"1.0": {"shop_0.9_all"}, "1.1": {"shop_0.9_all", "shop_1.0_all"}, "": nil} {
		needs := Needs{}
		needs.Application("shop", installed)
		if got := itemsEventuallyCollected(versions, func(int) Needs { return needs }); !slices.Equal(got, want) {
			t.Errorf("with version %q installed: collected %q, want %q", installed, got, want)
		}
	}
}

func TestPin_ProtectsAnImageAndItsReferrers(t *testing.T) {
	one, referrer, two := image(app+":1"), untaggedImage("referrer"), image(app+":2")
	referrer.Subject = one.Root
	k := newReplicator(t, one, referrer, two)
	if _, err := k.SetKept(t.Context(), true, one.Name, "absent"); err == nil || !strings.Contains(err.Error(), "has no absent") {
		t.Errorf("pin an unknown name: got %v, want a refusal", err)
	}
	_, err := k.SetKept(t.Context(), true, one.Name)
	must(t, err)
	wantItemsAfterGC(t, k, 5, one, referrer, two)
	for _, name := range []string{one.Name, referrer.Name} {
		if _, err := k.Remove(t.Context(), name); err == nil || !strings.Contains(err.Error(), "supply keep") {
			t.Errorf("remove %s: got %v, want a refusal that names the pin", name, err)
		}
	}
	c, err := k.Catalog()
	must(t, err)
	if changes, err := c.planAdd([]Item{one}); err != nil || !changes[one.Name].Kept {
		t.Errorf("added again: got %+v, %v, want it still pinned", changes, err)
	}
	_, err = k.SetKept(t.Context(), false, one.Name)
	must(t, err)
	_, err = k.Remove(t.Context(), one.Name)
	must(t, err)
	wantItemsAfterGC(t, k, 0, two)
}

func TestGarbageCollection_RestoreResetsIdleCounters(t *testing.T) {
	one, two := image(app+":1"), image(app+":2")
	k, cluster := newReplicator(t, one, two), uint64(1<<63+1)
	k.ClusterID = func() uint64 { return cluster }
	wantItemsAfterGC(t, k, 2, one, two)
	cluster++
	wantItemsAfterGC(t, k, 2, one, two)
	wantItemsAfterGC(t, k, 1, two)
}

type noQuorumProposer struct{ store.Proposer }

func (noQuorumProposer) ReadIndex(context.Context) error { return errors.New("no leader") }

func TestStatus_BeforeTheStoreHasCaughtUp(t *testing.T) {
	k := newReplicator(t)
	healthy := k.Records.Proposer
	k.Records.Proposer = noQuorumProposer{healthy}
	if s, err := k.Status(t.Context()); err == nil || k.LocalStatus().Error == "" || k.CheckPeerRemoval(t.Context(), "other") == nil {
		t.Errorf("got %+v, %+v from a store that may be empty, want errors", s, k.LocalStatus())
	}
	k.Records.Proposer = healthy
	_, err := k.Status(t.Context())
	must(t, err)
	k.Records.Proposer = noQuorumProposer{healthy}
	if _, err := k.Fresh(t.Context()); err != nil {
		t.Errorf("after the loss of quorum: got %v, want the last known catalog", err)
	}
}

func TestBlobStore_KeepsUnreferencedBlobsADayAfterStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, d := t.TempDir(), digest.SHA512.FromString("layer")
		shelf, err := OpenBlobStore(dir, 1<<20)
		must(t, err)
		must(t, shelf.Put(d, strings.NewReader("layer")))
		shelf, err = OpenBlobStore(dir, 1<<20)
		must(t, err)
		for _, step := range []struct {
			wait time.Duration
			want bool
		}{{23 * time.Hour, true}, {2 * time.Hour, false}} {
			<-time.After(step.wait)
			shelf.deleteUnreferenced(nil, nil)
			if _, got := shelf.Has(d); got != step.want {
				t.Errorf("after %s more: present is %t, want %t", step.wait, got, step.want)
			}
		}
	})
}
