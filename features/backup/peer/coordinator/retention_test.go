package coordinator

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func TestExpired_KeepsTwoCompleteSetsAndWhatIsNeeded(t *testing.T) {
	// Each letter is a set, newest first: complete, partial, damaged, unreadable, being restored, or partial with the volume.
	// An x has the volume in a damaged repository, and an h lacks only a host's configuration.
	for history, want := range map[string]string{
		"cccc": "23", "ppppcc": "23", "cddd": "3", "ccpd": "23", "ccu": "", "cccr": "2", "ppvv": "3", "ppxx": "3", "ppxxv": "3", "vpx": "2",
		"pphhh": "4", "hhhcc": "2", "cch": "2",
	} {
		var sets []sitebackup.SetInfo
		restores := map[string]sitebackup.Restore{}
		for i, letter := range history {
			set := sitebackup.SetInfo{Set: sitebackup.Set{Format: 1, ID: fmt.Sprint(i), MissingSupply: []string{"image"}}, State: sitebackup.Partial}
			switch letter {
			case 'c':
				set.State, set.MissingSupply = sitebackup.Complete, nil
			case 'h':
				set.MissingHosts, set.MissingSupply = map[string]string{"n1": "the node is down"}, nil
			case 'd':
				set.State = sitebackup.Damaged
			case 'u':
				set.State, set.Format = sitebackup.Damaged, 0
			case 'r':
				restores["shop/new"] = sitebackup.Restore{Set: set.ID}
			case 'x':
				set.State, set.Damage = sitebackup.Damaged, map[string]string{"": "a pack is corrupt"}
				fallthrough
			case 'v':
				set.Volumes = []sitebackup.Volume{{UID: "data", VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Saved}}}
			}
			sets = append(sets, set)
		}
		wantEqual(t, history, strings.Join(policy{newest: 2}.expired(sets, newInventory("data").volumes(), restores), ""), want)
	}
}

func TestDelete_DoesNotPruneARepositoryThatLostAKeptSnapshot(t *testing.T) {
	f := newFixtureWithoutRestic(t)
	for _, id := range []string{"a", "b"} {
		must(t, f.WriteSet(t.Context(), sitebackup.Set{ID: id, Site: sitebackup.Data{Repository: "site-1", Snapshot: id}}))
	}
	f.put("repositories/site-1/snapshots/a", "snapshot")
	wantText(t, f.delete(t.Context(), sitebackup.SetRequest{Set: "a"}), "snapshot b is missing")
	f.wantContents("damaged site-1:1")
}

func TestRetention_KeepsInheritedSets(t *testing.T) {
	f, ctx := newFixture(t), t.Context()
	f.OwnClusters = []string{"new"}
	for id, cluster := range map[string]string{"a": "old", "b": "old", "c": "new", "d": "new"} {
		must(t, f.WriteSet(ctx, sitebackup.Set{ID: id, Cluster: cluster}))
	}
	s, err := f.open(ctx, sitebackup.ReadWrite)
	must(t, err)
	must(t, f.applyRetention(ctx, s, func(string) bool { return false }))
	wantText(t, f.delete(ctx, sitebackup.SetRequest{Set: "a"}), "--take-over")
	sets, err := f.Sets(ctx)
	must(t, err)
	wantEqual(t, "sets", strings.Join(setHistory(sets).ids(anySet), " "), "d b a")

	s.handovers--
	wantText(t, f.applyRetention(ctx, s, func(string) bool { return false }), "another cluster has used")
}

func TestDelete_RemovesACorruptManifestAfterARecovery(t *testing.T) {
	f := newFixture(t)
	f.OwnClusters = []string{"new"}
	f.put("sets/a.json", "corrupt")
	must(t, f.delete(t.Context(), sitebackup.SetRequest{Set: "a"}))
	f.wantContents("")
}

func TestExpired_InheritedSetsDisplaceNoOthers(t *testing.T) {
	sets := []sitebackup.SetInfo{{Format: 1, ID: "c"}, {Format: 1, ID: "b", Inherited: true}, {Format: 1, ID: "a"}}
	wantEqual(t, "expired sets", len(policy{newest: 2}.expired(sets, nil, nil)), 0)
}
