package raftfsm

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
)

// A segment contains exactly the written data followed by zeros. This holds for any append size, for a repeated append,
// and for an append past the preallocated size.
func TestSegmentFile_ZeroFillPreservesData(t *testing.T) {
	t.Parallel()
	const size = 4 * zeroFillBytes
	dir, rng := t.TempDir(), rand.New(rand.NewPCG(1, 1))
	f, err := newOSFiles().Create(dir, "segment", size)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	want := make([]byte, size)
	for at := 0; at <= size; {
		p := bytes.Repeat([]byte{byte(1 + rng.IntN(255))}, 1<<(8+rng.IntN(9)))
		if _, err := f.WriteAt(p, int64(at)); err != nil {
			t.Fatal(err)
		}
		if err := f.Sync(); err != nil {
			t.Fatal(err)
		}
		want = append(want, make([]byte, max(0, at+len(p)-len(want)))...)
		copy(want[at:], p)
		if got, err := os.ReadFile(filepath.Join(dir, "segment")); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("wrong content after writing %d bytes at %d: got %d bytes, want %d, error %v", len(p), at, len(got), len(want), err)
		}
		if rng.IntN(5) > 0 {
			at += len(p)
		}
	}
}
