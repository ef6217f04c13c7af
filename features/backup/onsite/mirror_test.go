package onsite

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

const password = "0123456789abcdef0123456789abcdef"

func must(t rapid.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// writer changes copies as restic does. A snapshot's content is the name of its data, a pack has such names, and an
// index has the names of packs. A key has the content of its repository's config.
type writer struct {
	t       rapid.TB
	counter int64
}

func catalogOf(s *memoryStore) catalog.Catalog { return catalog.Catalog{Store: s, Password: password} }

func (w *writer) sets(s *memoryStore) []sitebackup.SetInfo {
	sets, err := catalogOf(s).Sets(context.Background())
	must(w.t, err)
	return sets
}

func (w *writer) add(s *memoryStore, repository, dir string, words ...string) (name string) {
	w.counter++
	content := strings.Join(append(words, fmt.Sprint("#", w.counter)), " ")
	name = path.Join(sitebackup.RepositoriesDir, repository, dir, fmt.Sprintf("%x", sha256.Sum256([]byte(content))))
	s.objects[name] = content
	return name
}

func (w *writer) backUp(s *memoryStore, repositories ...string) {
	w.counter++
	set := sitebackup.Set{ID: fmt.Sprint("set", w.counter), Sequence: 1}
	if sets := w.sets(s); len(sets) > 0 {
		set.Sequence = sets[0].Sequence + 1
	}
	must(w.t, catalog.WriteMarker(context.Background(), s, sitebackup.Marker{ID: "site"}))
	for _, repository := range append(repositories, "site-1") {
		if config := path.Join(sitebackup.RepositoriesDir, repository, "config"); s.objects[config] == "" {
			s.objects[config] = s.objects[w.add(s, repository, "keys")]
		}
		w.add(s, repository, "index", w.add(s, repository, "data/00", set.ID))
		set.Site = sitebackup.Data{Repository: repository, Snapshot: path.Base(w.add(s, repository, "snapshots", set.ID))}
		set.Volumes = append(set.Volumes, sitebackup.Volume{VolumeResult: sitebackup.VolumeResult{Outcome: sitebackup.Saved, Data: set.Site}})
	}
	must(w.t, catalogOf(s).WriteSet(context.Background(), set))
}

// deleteSet repacks each repository that is still needed.
func (w *writer) deleteSet(s *memoryStore, id string) {
	must(w.t, catalogOf(s).DeleteSet(context.Background(), id))
	kept := map[string][]string{}
	for _, set := range w.sets(s) {
		for _, v := range set.Volumes {
			kept[v.Data.Repository] = append(kept[v.Data.Repository], set.ID)
		}
	}
	maps.DeleteFunc(s.objects, func(name, content string) bool {
		k, repository := classify(name)
		return repository != "" && (kept[repository] == nil || k == kindPack || k == kindIndex || k == kindSnapshot && strings.HasPrefix(content, id+" "))
	})
	for _, repository := range slices.Sorted(maps.Keys(kept)) {
		w.add(s, repository, "index", w.add(s, repository, "data/00", kept[repository]...))
	}
}

// checkRestorable returns an error unless restic could restore every set of the copy.
func (w *writer) checkRestorable(s *memoryStore) error {
	for _, set := range w.sets(s) {
		if set.Format == 0 {
			return fmt.Errorf("the manifest of %s is corrupt", set.ID)
		}
		for _, data := range set.Parts() {
			root := path.Join(sitebackup.RepositoriesDir, data.Repository)
			var opens, hasData bool
			for name, content := range s.objects {
				switch path.Dir(name) {
				case root + "/keys":
					opens = opens || content == s.objects[root+"/config"]
				case root + "/index":
					pack, found := s.objects[strings.Fields(content)[0]]
					if !found {
						return fmt.Errorf("%s names a missing pack", name)
					}
					hasData = hasData || slices.Contains(strings.Fields(pack), set.ID)
				}
			}
			if hasSnapshot := s.objects[path.Join(root, "snapshots", data.Snapshot)] != ""; !opens || !hasData || !hasSnapshot {
				return fmt.Errorf("%s in %s: opens=%v, hasData=%v, hasSnapshot=%v", set.ID, data.Repository, opens, hasData, hasSnapshot)
			}
		}
	}
	return nil
}

func (w *writer) change(t *rapid.T, s *memoryStore) {
	if sets := w.sets(s); len(sets) > 1 && rapid.Bool().Draw(t, "delete") {
		w.deleteSet(s, sets[rapid.IntRange(0, len(sets)-1).Draw(t, "set")].ID)
		return
	}
	w.backUp(s, rapid.SliceOfDistinct(rapid.SampledFrom([]string{"pvc-a-1", "pvc-b-1", "pvc-c-1"}), rapid.ID).Draw(t, "volumes")...)
}

func idsOf(sets []sitebackup.SetInfo) (ids []string) {
	for _, set := range sets {
		ids = append(ids, set.ID)
	}
	return ids
}

// Either copy can be the primary one for a while, and a power cut can end a Sync anywhere.
func TestProperty_EverySetOfACopyIsRestorable(t *testing.T) {
	property.Check(t, 300, func(t *rapid.T) {
		w, from, to := &writer{t: t}, &memoryStore{}, &memoryStore{}
		w.backUp(from)
		for range rapid.IntRange(1, 12).Draw(t, "runs") {
			if len(w.sets(to)) > 0 && rapid.IntRange(0, 3).Draw(t, "failover") == 0 {
				from, to = to, from
			}
			for range rapid.IntRange(0, 3).Draw(t, "changes") {
				w.change(t, from)
			}
			to.changes, to.failAt = 0, rapid.SampledFrom([]int{0, rapid.IntRange(1, 25).Draw(t, "cut")}).Draw(t, "failAt")
			common := slices.DeleteFunc(idsOf(w.sets(to)), func(id string) bool { return !slices.Contains(idsOf(w.sets(from)), id) })
			err := Mirror{From: from, To: to, Password: password}.Sync(context.Background())
			if to.failAt = 0; err != nil && !errors.Is(err, errPowerCut) {
				t.Fatal(err)
			}
			must(t, w.checkRestorable(to))
			got := idsOf(w.sets(to))
			if slices.ContainsFunc(common, func(id string) bool { return !slices.Contains(got, id) }) || err == nil && !slices.Equal(got, idsOf(w.sets(from))) {
				t.Fatalf("got the sets %v after %v, want %v, or at least %v", got, err, idsOf(w.sets(from)), common)
			}
		}
	})
}

func TestProperty_SyncEndsWithEqualCopies(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		w, from, to := &writer{t: t}, &memoryStore{}, &memoryStore{}
		for range rapid.IntRange(1, 10).Draw(t, "runs") {
			w.change(t, from)
			must(t, Mirror{From: from, To: to, Password: password}.Sync(context.Background()))
			if !maps.Equal(from.objects, to.objects) {
				t.Fatalf("got %v, want %v", to.objects, from.objects)
			}
		}
	})
}

// A lost manifest looks like a deleted set, and a lost index file like a prune. restic can rebuild an index from the packs.
func TestProperty_DamageDoesNotSpread(t *testing.T) {
	property.Check(t, 200, func(t *rapid.T) {
		w, from, to := &writer{t: t}, &memoryStore{}, &memoryStore{}
		for range rapid.IntRange(1, 5).Draw(t, "runs") {
			w.change(t, from)
		}
		must(t, Mirror{From: from, To: to, Password: password}.Sync(context.Background()))
		name := rapid.SampledFrom(slices.Sorted(maps.Keys(from.objects))).Filter(func(name string) bool { return kindOf(name) != kindMarker }).Draw(t, "object")
		switch damage := rapid.SampledFrom([]string{"file", "directory", "content"}).Draw(t, "damage"); {
		case kindOf(name) == kindManifest && damage == "file": // The JSON stays valid.
			from.objects[name] = strings.Replace(from.objects[name], `"sequence":`, `"sequence":1`, 1)
		case damage == "content" || kindOf(name) == kindManifest || kindOf(name) == kindIndex && damage == "file":
			from.objects[name] = "damaged"
		case damage == "file":
			delete(from.objects, name)
		default:
			maps.DeleteFunc(from.objects, func(other, _ string) bool { return strings.HasPrefix(other, path.Dir(name)+"/") })
		}
		before := to.snapshot()
		must(t, Mirror{From: from, To: to, Password: password}.Sync(context.Background()))
		if !maps.Equal(before, to.objects) {
			t.Fatalf("got %v, want %v", to.objects, before)
		}
	})
}

func TestProperty_RepairRestoresEveryFile(t *testing.T) {
	property.Check(t, 100, func(t *rapid.T) {
		w, from, to := &writer{t: t}, &memoryStore{}, &memoryStore{}
		w.backUp(from, "pvc-a-1")
		m := Mirror{From: from, To: to, Password: password}
		must(t, m.Sync(context.Background()))
		var damaged int
		for _, name := range slices.Sorted(maps.Keys(to.objects)) {
			if _, repository := classify(name); repository == "" || rapid.Bool().Draw(t, "intact") {
				continue
			}
			if damaged++; rapid.Bool().Draw(t, "missing") {
				delete(to.objects, name)
			} else {
				to.objects[name] = "?" + to.objects[name][1:]
			}
		}
		if repaired, err := m.Repair(context.Background(), []string{"pvc-a-1", "site-1"}); repaired != damaged || err != nil || !maps.Equal(from.objects, to.objects) {
			t.Fatalf("got %d repaired files and %v, want %d, and equal copies", repaired, err, damaged)
		}
	})
}

func TestSyncPins_ChangesOnlyThePins(t *testing.T) {
	from := &memoryStore{objects: map[string]string{"pins/new": "new", "sets/new.json": "{}"}}
	to := &memoryStore{objects: map[string]string{"pins/old": "old", "sets/old.json": "{}"}}
	must(t, Mirror{From: from, To: to, Password: password}.SyncPins(t.Context()))
	if want := (map[string]string{"pins/new": "new", "sets/old.json": "{}"}); !maps.Equal(to.objects, want) {
		t.Errorf("got %v, want %v", to.objects, want)
	}
}
