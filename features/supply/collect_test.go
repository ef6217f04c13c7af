package supply

import (
	"context"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/opencontainers/go-digest"
)

// Sweep syncs the blob store with the catalog before and after calling change.
func Sweep(ctx context.Context, k *Replicator, change func()) {
	previous, _ := k.syncBlobs(ctx, &Catalog{})
	change()
	_, _ = k.syncBlobs(ctx, previous)
}

// collectWithoutRoom returns the idle counters and the removed items after one hour of a supply that needs all space.
func collectWithoutRoom(items map[string]Item, idle map[string]Idle, needs Needs, keep int) (map[string]Idle, []string) {
	c := newCatalog(items, 1)
	idle = advanceIdleCounters(c, idle, needs)
	return idle, planReclaim(c, idle, needs, keep, spaceRequest{bytes: math.MaxInt64})
}

func TestCollect_RemovesIdleSupersededItems(t *testing.T) {
	items := map[string]Item{}
	for serial, name := range []string{"noded_10_amd64", "noded_9_amd64", "noded_8_amd64", "noded_1_arm64",
		"r.example/runs:1", "r.example/runs:2", "r.example/runs:3", "r.example/waits:1", "r.example/done:1", "r.example/done:2", "r.example/yearly:1", "r.example/yearly:2"} {
		i := Item{Name: name, Serial: int64(serial + 1), Root: digest.FromString(name)}
		if name[0] == 'n' {
			i.Control = "x"
		}
		items[name] = i
	}
	var idle map[string]Idle
	for hour := range 30 {
		needs := Needs{}
		needs.Package("noded", "9", "a host")
		needs.Image("r.example/runs@"+digest.FromString("r.example/runs:1").String(), "a pod")
		if hour == 0 {
			needs.Image("r.example/done:1", "a pod")
		}
		if hour%9 == 0 {
			needs.Image("r.example/yearly:1", "a pod")
		}
		var gone []string
		idle, gone = collectWithoutRoom(items, idle, needs, 10)
		for _, name := range gone {
			if delete(items, name); hour < 10 {
				t.Errorf("%s was collected after %d hours, want at least 10", name, hour)
			}
		}
	}
	want := []string{"noded_10_amd64", "noded_1_arm64", "noded_9_amd64", "r.example/done:2", "r.example/runs:1", "r.example/runs:3", "r.example/waits:1", "r.example/yearly:1", "r.example/yearly:2"}
	if left := slices.Sorted(maps.Keys(items)); !slices.Equal(left, want) {
		t.Errorf("got remaining items %v, want %v", left, want)
	}
}
