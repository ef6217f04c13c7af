package supply

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"
)

const app = "shop.test/app"

// image returns an item whose root is derived from its name, and which contains the roots of others.
func image(name string, contains ...Item) Item {
	i := Item{Name: name, Root: digest.FromString(name)}
	i.Blobs = map[digest.Digest]int64{i.Root: 1}
	for _, other := range contains {
		maps.Copy(i.Blobs, other.Blobs)
	}
	return i
}

func untaggedImage(seed string) Item {
	i := image(seed)
	i.Name = app + "@" + i.Root.String()
	return i
}

func attachmentTagFor(subject Item, suffix string) string {
	return app + ":sha256-" + subject.Root.Encoded() + suffix
}

func debianPackage(id string) Item {
	return Item{Name: id, Root: digest.FromString(id), Control: "Package: x\n"}
}

// itemsEventuallyCollected adds the items in order and returns those that 15 hourly collections remove when supplyKeep is 10 hours.
func itemsEventuallyCollected(items []Item, needsAt func(hour int) Needs) (collected []string) {
	left := map[string]Item{}
	for n, i := range items {
		i.Serial = int64(n + 1)
		left[i.Name] = i
	}
	var idle map[string]Idle
	for hour := range 15 {
		var gone []string
		idle, gone = collectWithoutRoom(left, idle, needsAt(hour), 10)
		for _, name := range gone {
			delete(left, name)
		}
		collected = append(collected, gone...)
	}
	slices.Sort(collected)
	return collected
}

func TestGarbageCollection_KeepsNeededItems(t *testing.T) {
	one, two, child, sbom := image(app+":1"), image(app+":2"), untaggedImage("child"), untaggedImage("sbom")
	signature, index := image(attachmentTagFor(one, ".sig")), image(app+":1", child)
	tags := func(tags ...string) (items []Item) {
		for _, tag := range tags {
			items = append(items, image(app+":"+tag))
		}
		return items
	}
	for name, c := range map[string]struct {
		added         []Item
		runs, ranOnce string
		wantCollected []Item
	}{
		"signed image before its first pod":    {added: []Item{one, signature}},
		"signed image without a tag":           {added: []Item{child, image(attachmentTagFor(child, ".sig"))}},
		"signature of a running image":         {added: []Item{one, signature, two}, runs: one.Name},
		"signature of a signature":             {added: []Item{one, signature, image(attachmentTagFor(signature, ".sig")), two}, runs: one.Name},
		"signature of an external image":       {added: []Item{signature, two}, runs: "other.test/app@" + one.Root.String()},
		"signature of one platform":            {added: []Item{child, index, image(attachmentTagFor(child, ".sig")), two}, runs: index.Name},
		"referrers tag and what it lists":      {added: []Item{one, sbom, image(attachmentTagFor(one, ""), sbom), two}, runs: one.Name},
		"signature goes with its image":        {added: []Item{one, signature, two}, wantCollected: []Item{one, signature}},
		"child goes with its index":            {added: []Item{child, index, two}, wantCollected: []Item{index, child}},
		"signature without an image":           {added: []Item{signature}, wantCollected: []Item{signature}},
		"image tagged with its own digest":     {added: []Item{{Name: attachmentTagFor(one, ""), Root: one.Root, Blobs: one.Blobs}}},
		"lower version added later":            {added: tags("16", "15", "14.2")},
		"variants and channels":                {added: tags("16-alpine", "debug", "latest", "17")},
		"versions are compared as numbers":     {added: tags("v1.9", "1.10"), wantCollected: tags("v1.9")},
		"builds named by commit":               {added: tags("main-f00d123", "main-0a1b2c3"), wantCollected: tags("main-f00d123")},
		"tool that one pod used once":          {added: []Item{one}, ranOnce: one.Name},
		"image left behind by a moved tag":     {added: []Item{child, one}, wantCollected: []Item{child}},
		"repository that is called sha256":     {added: []Item{image("shop.test/sha256:1"), image("shop.test/sha256:2")}, runs: "shop.test/sha256:1"},
		"previous version of a system package": {added: []Item{debianPackage("libc_1_all"), debianPackage("libc_2_all"), debianPackage("libc_3_all")}, wantCollected: []Item{debianPackage("libc_1_all")}},
	} {
		t.Run(name, func(t *testing.T) {
			got := itemsEventuallyCollected(c.added, func(hour int) Needs {
				needs := Needs{}
				if needs.Image(c.runs, "a pod"); hour == 0 {
					needs.Image(c.ranOnce, "a pod")
				}
				return needs
			})
			var want []string
			for _, i := range c.wantCollected {
				want = append(want, i.Name)
			}
			if slices.Sort(want); !slices.Equal(got, want) {
				t.Errorf("collected:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		})
	}
}
