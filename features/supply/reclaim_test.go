package supply

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/opencontainers/go-digest"
	"k8s.io/apimachinery/pkg/util/yaml"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/supply/oci"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func listerOf(objects ...map[string]any) ObjectLister {
	return func(_ context.Context, visit func(string, map[string]any) error) error {
		for _, o := range objects {
			if err := visit("configmap default/settings", o); err != nil {
				return err
			}
		}
		return nil
	}
}

func encoded(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func gzipped(text string) string {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, _ = z.Write([]byte(text)) // A buffer cannot fail.
	_ = z.Close()
	return b.String()
}

func inJSON(text string) string {
	quoted, _ := json.Marshal(text) // A string can always be encoded.
	return `{"manifest":` + string(quoted) + `}`
}

// drawMention returns an object that names the image in some form, under some layers of encoding.
func drawMention(t *rapid.T, i Item) map[string]any {
	repository, tag := oci.Repository(i.Name), oci.Tag(i.Name)
	text := rapid.SampledFrom([]string{
		i.Name, "images:\n" + i.Name + "\n", "--image=" + i.Name, "Run " + i.Name + ".", "<image>" + i.Name + "</image>", "${IMAGE:-" + i.Name + "}",
		repository + "@" + i.Root.String(), "digest: " + i.Root.String(), fmt.Sprintf("repository: %s\ntag: %q", repository, tag),
	}).Draw(t, "form")
	for _, layer := range rapid.SliceOfN(rapid.SampledFrom([]string{"base64", "gzip", "helm", "yaml"}), 0, 3).Draw(t, "layers") {
		switch layer {
		case "base64":
			text = encoded(text)
		case "gzip":
			text = encoded(gzipped(text))
		case "helm":
			text = encoded(encoded(gzipped(inJSON(text))))
		case "yaml":
			text = "data:\n  key: " + encoded(text) + "\n"
		}
	}
	return map[string]any{"spec": []any{int64(1), map[string]any{"field": text}}}
}

func TestProperty_CollectsOnlyForSpaceAndNothingThatIsNamed(t *testing.T) {
	const capacity = 1 << 20 // as in newReplicator
	property.Check(t, 200, func(rt *rapid.T) {
		var items []Item
		var objects []map[string]any
		isNamed := map[string]bool{}
		for n := range rapid.IntRange(2, 6).Draw(rt, "versions") {
			i := image(fmt.Sprintf("%s:1.%d", app, n))
			i.Blobs[i.Root] = rapid.Int64Range(1, 100<<10).Draw(rt, "size")
			if items = append(items, i); rapid.Bool().Draw(rt, "named") {
				isNamed[i.Name], objects = true, append(objects, drawMention(rt, i))
			}
		}
		room, searchFails := rapid.Int64Range(0, 400<<10).Draw(rt, "room"), rapid.IntRange(0, 4).Draw(rt, "failure") == 4
		k := newReplicator(t, items...)
		k.Shelf.usedBytes, k.StoredObjects = capacity-room, listerOf(objects...)
		if searchFails {
			k.StoredObjects = func(context.Context, func(string, map[string]any) error) error {
				return errors.New("a webhook is down")
			}
		}
		for range 3 { // Keep is two hours.
			if err := k.collectGarbage(t.Context()); err != nil && !searchFails {
				rt.Fatal(err)
			}
		}
		c, err := k.Catalog()
		must(t, err)
		for n, i := range items {
			wantRemoved := room < capacity/5 && !isNamed[i.Name] && !searchFails && n < len(items)-1
			if _, isLeft := c.Items[i.Name]; isLeft == wantRemoved {
				rt.Fatalf("%s with %d bytes of room: got it left: %t, want %t", i.Name, room, isLeft, !wantRemoved)
			}
			if wantRemoved {
				room += i.Size()
			}
		}
	})
}

func TestCollect_KeepsEverythingIfAnObjectExpandsTooFar(t *testing.T) {
	one, two := image(app+":1"), image(app+":2")
	k := newReplicator(t, one, two)
	k.StoredObjects = listerOf(map[string]any{"data": encoded(gzipped(strings.Repeat(" ", maxExpandedBytes+1)))})
	wantItemsAfterGC(t, k, 2, one, two)
	if err := k.collectGarbage(t.Context()); !errors.Is(err, errExpandsTooFar) || !strings.Contains(err.Error(), "configmap default/settings") {
		t.Errorf("got %v, want an error that names the object", err)
	}
	wantItemsAfterGC(t, k, 0, one, two)
}

func TestOffer_CollectsOnlyIfTheAdditionThenFits(t *testing.T) {
	k := newReplicator(t)
	k.Shelf.usedBytes = 0
	var items []Item
	for _, tag := range []string{"1", "2", "3"} {
		content := strings.Repeat(tag, 200<<10)
		i := Item{Name: app + ":" + tag, Root: digest.FromString(content), Blobs: map[digest.Digest]int64{digest.FromString(content): 200 << 10}}
		must(t, k.Shelf.Put(i.Root, strings.NewReader(content)))
		must(t, k.Add(t.Context(), i))
		items = append(items, i)
	}
	swept, err := k.syncBlobs(t.Context(), &Catalog{})
	must(t, err)
	wantItemsAfterGC(t, k, 5, items...)
	if s, err := k.Status(t.Context()); err != nil || !s.Items[0].Collectable || s.Items[0].HoursLeft != 0 || s.Items[2].Collectable {
		t.Errorf("got %+v, %v, want only the superseded images to be collectable", s.Items, err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var sweeper sync.WaitGroup
	defer sweeper.Wait()
	defer cancel()
	changed := k.Records.Changes(ctx, itemsDir)
	sweeper.Go(func() {
		select {
		case <-changed:
			_, _ = k.syncBlobs(ctx, swept) // The offer fails if this does.
		case <-ctx.Done():
		}
	})
	if _, err := k.answerOffer(ctx, map[digest.Digest]int64{digest.FromString("new"): 900 << 10}); !errors.Is(err, ErrFull) {
		t.Errorf("an addition that cannot fit: got %v, want ErrFull", err)
	}
	wantItemsAfterGC(t, k, 0, items...)
	_, err = k.answerOffer(ctx, map[digest.Digest]int64{digest.FromString("new"): 500 << 10})
	must(t, err)
	wantItemsAfterGC(t, k, 0, items[1:]...)
}

func TestRemove_NeedsForceForANamedImage(t *testing.T) {
	one, two := image(app+":1"), image(app+":2")
	k := newReplicator(t, one, two)
	k.StoredObjects = listerOf(map[string]any{"image": encoded(one.Name), "replicas": "2"})
	if _, err := k.Remove(t.Context(), one.Name); err == nil || !strings.Contains(err.Error(), "named by configmap default/settings") {
		t.Errorf("got %v, want a refusal that names the object", err)
	}
	_, err := k.Remove(t.Context(), two.Name)
	must(t, err)
	wantItemsAfterGC(t, k, 0, one)
	_, err = k.ForceRemove(t.Context(), one.Name)
	must(t, err)
	wantItemsAfterGC(t, k, 0)
}

// The supply is far below its limit, and others have filled its disk.
func TestProperty_CollectsBeforeTheNodeNeedsTheDisk(t *testing.T) {
	property.Check(t, 50, func(rt *rapid.T) {
		size, percentFree := rapid.Int64Range(50<<30, 8<<40).Draw(rt, "disk"), rapid.Int64Range(10, 20).Draw(rt, "percent free")
		one, two := image(app+":1"), image(app+":2")
		k := newReplicator(t, one, two)
		k.Shelf.usedBytes, k.Shelf.diskSpace = 2, func() (int64, int64) { return size, size / 4 }
		wantItemsAfterGC(t, k, 4, one, two)
		k.Shelf.diskSpace = func() (int64, int64) { return size, size * percentFree / 100 }
		wantItemsAfterGC(t, k, 1, two)
	})
}

func TestShortfall_PeerThatDoesNotReportItsDisk(t *testing.T) {
	if got := shortfall([]BlobStoreStatus{{Used: 1, Room: 100}}); got != 0 {
		t.Errorf("got %d bytes, want none", got)
	}
}

func TestCollect_KeepsWhatComesIntoUseDuringTheSearch(t *testing.T) {
	one, two, three := image(app+":1"), image(app+":2"), image(app+":3")
	k, needs := newReplicator(t, one, two, three), Needs{}
	k.Needs = func(context.Context) (Needs, error) { return needs, nil }
	k.StoredObjects = func(context.Context, func(string, map[string]any) error) error {
		needs.Image(one.Name, "a new pod")
		return nil
	}
	wantItemsAfterGC(t, k, 3, one, three)
	clear(needs)
	k.StoredObjects = nil
	wantItemsAfterGC(t, k, 2, one, three) // The use has started the period again.
}

func TestCollect_KeepsAnImageWhoseTagIsANumber(t *testing.T) {
	for _, tag := range []string{"16", "16.2", "20270108"} {
		var object map[string]any
		must(t, yaml.Unmarshal([]byte("image: {repository: postgres, tag: "+tag+"}"), &object))
		named, latest := image("docker.io/library/postgres:"+tag), image("docker.io/library/postgres:99999999")
		k := newReplicator(t, image("docker.io/library/postgres:15"), named, latest)
		k.StoredObjects = listerOf(object)
		wantItemsAfterGC(t, k, 3, named, latest)
	}
}

func TestCollect_RemovesOnlyPackagesAfterAFailedSearch(t *testing.T) {
	items := []Item{debianPackage("libc_1_all"), debianPackage("libc_2_all"), debianPackage("libc_3_all"), untaggedImage("old"), image(app + ":1"), image(app + ":2")}
	k, errDown := newReplicator(t, items...), errors.New("a webhook is down")
	k.StoredObjects = func(context.Context, func(string, map[string]any) error) error { return errDown }
	wantItemsAfterGC(t, k, 2, items...)
	if err := k.collectGarbage(t.Context()); !errors.Is(err, errDown) {
		t.Errorf("got %v, want the error of the search", err)
	}
	wantItemsAfterGC(t, k, 0, items[1:]...)
	k.StoredObjects = nil
	wantItemsAfterGC(t, k, 1, items[1], items[2], items[5]) // The failure did not count as a use.
}

// Allocated bytes stand for the work, because they do not depend on the machine's load.
func TestPlanReclaim_WorkIsLinear(t *testing.T) {
	allocated := func(n int) uint64 {
		items, idle := map[string]Item{}, map[string]Idle{}
		for serial := range int64(n) {
			i := image(fmt.Sprintf("%s:%d", app, serial))
			i.Serial = serial
			items[i.Name], idle[i.Name] = i, Idle{Serial: serial, Hours: 2}
		}
		c := newCatalog(items, 1)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		removed := planReclaim(c, idle, nil, 1, spaceRequest{bytes: math.MaxInt64})
		runtime.ReadMemStats(&after)
		if len(removed) != n-1 {
			t.Fatalf("got %d of %d images removed, want all but one", len(removed), n)
		}
		return after.TotalAlloc - before.TotalAlloc
	}
	if small, large := allocated(250), allocated(2000); large > 20*small {
		t.Errorf("got %d bytes for 250 images and %d for 2000, want about eight times as many", small, large)
	}
}
