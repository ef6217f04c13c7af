package supply_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/supply"
	. "github.com/tripod-cluster/tripod/supply/supplytest"
)

func run(t *testing.T, p *Peer) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- p.Run(ctx) }()
	t.Cleanup(func() { cancel(); Must(t, <-done) })
}

func has(p *Peer, d digest.Digest) bool { _, ok := p.Shelf.Has(d); return ok }

func TestAnItemIsThereWhenAMajorityHasIt(t *testing.T) {
	p, image := Peers(t, 3, 1<<20), NewImage(t, []byte("layer"))
	item := image.Item(t, p[0], "example.com/a:1")
	p[1].Off.Store(true)
	p[2].Off.Store(true)
	if err := p[0].Add(t.Context(), item); err == nil || !strings.Contains(err.Error(), "peer p2") {
		t.Fatalf("with one peer of three: %v", err)
	}
	if c, _ := p[0].Catalog(); len(c.Items) != 0 {
		t.Fatalf("it has %v", c.Items)
	}
	p[1].Off.Store(false)
	Must(t, p[0].Add(t.Context(), item))
	if s := p[2].Own(); len(p[1].Own().Lacks) != 0 || len(s.Lacks) != 1 || s.Problem() == nil {
		t.Fatalf("the second has %+v, the third %+v", p[1].Own(), s)
	}
	p[1].Off.Store(true)
	if p[0].Spares(t.Context(), "p0") == nil || p[0].Spares(t.Context(), "p1") != nil {
		t.Error("the only one that answers with it may go, or one that does not may not")
	}
	p[1].Off.Store(false)
	p[0].Off.Store(true)
	run(t, p[2])
	poll.Until(t, time.Minute, "the third has it from the second", func() bool { return len(p[2].Own().Lacks) == 0 })
}

func TestASpoiltBlobIsNotGivenWholeAndComesAgain(t *testing.T) {
	p, image := Peers(t, 2, 1<<20), NewImage(t, []byte("layer"))
	Must(t, p[0].Add(t.Context(), image.Item(t, p[0], "example.com/a:1")))
	file := filepath.Join(p[0].Dir, "sha256", image.Layer.Digest.Encoded())
	read := func() (string, error) {
		b, err := p[0].Open(t.Context(), image.Layer.Digest)
		Must(t, err)
		defer b.Close()
		text, err := io.ReadAll(b)
		return string(text), err
	}
	Must(t, os.WriteFile(file, []byte("lAyer"), 0o600))
	if text, err := read(); text != "" || !errors.Is(err, supply.ErrChanged) {
		t.Fatalf("%q, %v", text, err)
	}
	for range 2 {
		if text, err := read(); text != "layer" || err != nil {
			t.Fatalf("%q, %v", text, err)
		}
		Must(t, os.Remove(file))
	}
	run(t, p[0])
	for range 2 { // the second time, when it has nothing else to do
		poll.Until(t, time.Minute, "it has it again unasked", func() bool { return has(p[0], image.Layer.Digest) })
		Must(t, os.Truncate(file, 1))
	}
}

func TestAShelfIsBounded(t *testing.T) {
	p := Peers(t, 1, 1000)[0]
	put := func(b []byte) error { return p.Shelf.Put(digest.FromBytes(b), bytes.NewReader(b)) }
	Must(t, put(make([]byte, 600)))
	if err := put(make([]byte, 500)); !errors.Is(err, supply.ErrFull) || !strings.Contains(err.Error(), "supplyLimit") {
		t.Errorf("beyond the limit: %v", err)
	}
	for _, d := range []digest.Digest{digest.FromString("other"), "sha256:../../x", ""} {
		if err := p.Shelf.Put(d, strings.NewReader("text")); !errors.Is(err, supply.ErrChanged) {
			t.Errorf("as %q: %v", d, err)
		}
	}
	left, err := os.ReadDir(filepath.Join(p.Dir, "uploads"))
	if used, room := p.Shelf.Space(); used != 600 || room != 400 || len(left) != 0 || err != nil {
		t.Errorf("%d used, room for %d, left %v (%v)", used, room, left, err)
	}
}

func TestWhatAPodRunsStaysWhenItsTagMovesOn(t *testing.T) {
	p, first, second := Peers(t, 1, 1<<20)[0], NewImage(t, []byte("first")), NewImage(t, []byte("second"))
	needs := supply.Needs{}
	p.Needs = func(context.Context) (supply.Needs, error) { return needs, nil }
	const name = "docker.io/library/a:latest"
	Must(t, p.Add(t.Context(), first.Item(t, p, name)))
	Must(t, p.Add(t.Context(), second.Item(t, p, name)))
	old := "docker.io/library/a@" + first.Root.Digest.String()
	needs.Image(old, "pod x")
	c, err := p.Catalog()
	Must(t, err)
	if now, _ := c.Resolve(name); now != second.Root.Digest {
		t.Errorf("the tag is %s", now)
	}
	if _, ok := c.Resolve(old); !ok {
		t.Error("the first is gone")
	}
	if _, err := p.Remove(t.Context(), "a", old); err == nil || !strings.Contains(err.Error(), "needed by pod x") {
		t.Fatalf("removed: %v", err)
	}
	awaited := []byte("of a push that is under way")
	Must(t, p.Shelf.Put(digest.FromBytes(awaited), bytes.NewReader(awaited)))
	supply.Sweep(t.Context(), p.Keeper, func() {
		_, err := p.Remove(t.Context(), "a")
		Must(t, err)
	})
	if has(p, second.Layer.Digest) || !has(p, first.Layer.Digest) || !has(p, digest.FromBytes(awaited)) {
		t.Errorf("it has the second: %v, the first: %v", has(p, second.Layer.Digest), has(p, first.Layer.Digest))
	}
}

func TestAVersionOfAPackageHasOneContent(t *testing.T) {
	p := Peers(t, 1, 1<<20)[0]
	add := func(text string) error {
		d := digest.FromString(text)
		Must(t, p.Shelf.Put(d, strings.NewReader(text)))
		return p.Add(t.Context(), supply.Item{Name: "shop_1_all", Root: d, Blobs: map[digest.Digest]int64{d: int64(len(text))}, Control: "Package: shop\nVersion: 1\nArchitecture: all\n"})
	}
	Must(t, add("one"))
	Must(t, add("one"))
	if err := add("two"); err == nil || !strings.Contains(err.Error(), "shop_1_all with other bytes") {
		t.Error(err)
	}
}
