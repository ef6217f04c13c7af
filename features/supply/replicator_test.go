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

	"github.com/tripod-cluster/tripod/features/supply"
	. "github.com/tripod-cluster/tripod/features/supply/supplytest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func runReplicator(t *testing.T, p *Peer) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- p.Run(ctx) }()
	t.Cleanup(func() { cancel(); Must(t, <-done) })
}

func hasBlob(p *Peer, d digest.Digest) bool { _, ok := p.Shelf.Has(d); return ok }

func TestAdd_RequiresQuorum(t *testing.T) {
	p, image := Peers(t, 3, 1<<20), NewImage(t, []byte("layer"))
	item := image.Item(t, p[0], "example.com/a:1")
	p[1].Off.Store(true)
	p[2].Off.Store(true)
	if err := p[0].Add(t.Context(), item); err == nil || !strings.Contains(err.Error(), "peer p2") {
		t.Fatalf("Add with one of three peers: got %v, want an error that names peer p2", err)
	}
	if c, _ := p[0].Catalog(); len(c.Items) != 0 {
		t.Fatalf("got items %v, want none", c.Items)
	}
	p[1].Off.Store(false)
	Must(t, p[0].Add(t.Context(), item))
	if s := p[2].LocalStatus(); len(p[1].LocalStatus().Lacks) != 0 || len(s.Lacks) != 1 || s.Problem() == nil {
		t.Fatalf("got p1 %+v and p2 %+v, want only p2 to miss the item", p[1].LocalStatus(), s)
	}
	p[1].Off.Store(true)
	if p[0].CheckPeerRemoval(t.Context(), "p0") == nil || p[0].CheckPeerRemoval(t.Context(), "p1") != nil {
		t.Error("want removal refused for the only reachable holder p0, and allowed for the unreachable p1")
	}
	p[1].Off.Store(false)
	p[0].Off.Store(true)
	runReplicator(t, p[2])
	poll.Until(t, time.Minute, "p2 has fetched the item from p1", func() bool { return len(p[2].LocalStatus().Lacks) == 0 })
}

func TestOpen_RefetchesCorruptBlob(t *testing.T) {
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
	if text, err := read(); text != "" || !errors.Is(err, supply.ErrDigestMismatch) {
		t.Fatalf("corrupt blob: got %q, %v; want no data and a digest mismatch", text, err)
	}
	for range 2 {
		if text, err := read(); text != "layer" || err != nil {
			t.Fatalf("got %q, %v; want the refetched layer", text, err)
		}
		Must(t, os.Remove(file))
	}
	runReplicator(t, p[0])
	for range 2 { // in the second round, Run is idle when the blob is damaged
		poll.Until(t, time.Minute, "Run has refetched the blob", func() bool { return hasBlob(p[0], image.Layer.Digest) })
		Must(t, os.Truncate(file, 1))
	}
}

func TestBlobStore_EnforcesLimitAndDigest(t *testing.T) {
	p := Peers(t, 1, 1000)[0]
	put := func(b []byte) error { return p.Shelf.Put(digest.FromBytes(b), bytes.NewReader(b)) }
	Must(t, put(make([]byte, 600)))
	if err := put(make([]byte, 500)); !errors.Is(err, supply.ErrFull) || !strings.Contains(err.Error(), "supplyLimit") {
		t.Errorf("Put above the limit: got %v, want ErrFull that mentions supplyLimit", err)
	}
	for _, d := range []digest.Digest{digest.FromString("other"), "sha256:../../x", ""} {
		if err := p.Shelf.Put(d, strings.NewReader("text")); !errors.Is(err, supply.ErrDigestMismatch) {
			t.Errorf("Put with digest %q: got %v, want a digest mismatch", d, err)
		}
	}
	left, err := os.ReadDir(filepath.Join(p.Dir, "uploads"))
	if used, room := p.Shelf.Space(); used != 600 || room != 400 || len(left) != 0 || err != nil {
		t.Errorf("got %d used, %d free, uploads %v (%v); want 600, 400 and none", used, room, left, err)
	}
}

func TestAdd_MovedTagKeepsImageInUse(t *testing.T) {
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
		t.Errorf("the tag resolves to %s, want the second image", now)
	}
	if _, ok := c.Resolve(old); !ok {
		t.Error("the first image no longer resolves by digest")
	}
	if _, err := p.Remove(t.Context(), "a", old); err == nil || !strings.Contains(err.Error(), "needed by pod x") {
		t.Fatalf("Remove: got %v, want an error that names the pod", err)
	}
	pending := []byte("blob of a push in progress")
	Must(t, p.Shelf.Put(digest.FromBytes(pending), bytes.NewReader(pending)))
	supply.Sweep(t.Context(), p.Replicator, func() {
		_, err := p.Remove(t.Context(), "a")
		Must(t, err)
	})
	if hasBlob(p, second.Layer.Digest) || !hasBlob(p, first.Layer.Digest) || !hasBlob(p, digest.FromBytes(pending)) {
		t.Errorf("second layer stored: %v, first layer stored: %v; want only the first layer and the pending blob", hasBlob(p, second.Layer.Digest), hasBlob(p, first.Layer.Digest))
	}
}

func TestAdd_PackageVersionIsImmutable(t *testing.T) {
	p := Peers(t, 1, 1<<20)[0]
	add := func(text string) error {
		d := digest.FromString(text)
		Must(t, p.Shelf.Put(d, strings.NewReader(text)))
		return p.Add(t.Context(), supply.Item{Name: "shop_1_all", Root: d, Blobs: map[digest.Digest]int64{d: int64(len(text))}, Control: "Package: shop\nVersion: 1\nArchitecture: all\n"})
	}
	Must(t, add("one"))
	Must(t, add("one"))
	if err := add("two"); err == nil || !strings.Contains(err.Error(), "shop_1_all with different content") {
		t.Error(err)
	}
}

func TestStatus_ReportsThatTheUsersAreUnknown(t *testing.T) {
	p := Peers(t, 1, 1<<20)[0]
	p.Needs = func(context.Context) (supply.Needs, error) { return nil, errors.New("timeout") }
	if got, err := p.Status(t.Context()); err != nil || got.UsersError != "timeout" {
		t.Errorf("got %+v, %v, want the error in the status", got, err)
	}
}
