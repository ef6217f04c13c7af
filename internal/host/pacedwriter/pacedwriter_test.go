package pacedwriter

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestWriter_SyncsEveryStep(t *testing.T) {
	all := make([]byte, 3*Step+5)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(all) // it cannot fail
	for _, size := range []int{4099, Step, 2*Step + 1, len(all)} {
		var file bytes.Buffer
		var synced []int
		w := Writer(&file, func() error {
			synced = append(synced, file.Len())
			return nil
		})
		for part := range slices.Chunk(all, size) {
			if n, err := w.Write(part); n != len(part) || err != nil {
				t.Fatalf("wrote %d bytes, want %d: %v", n, len(part), err)
			}
		}
		if !bytes.Equal(file.Bytes(), all) || !slices.Equal(synced, []int{Step, 2 * Step, 3 * Step}) {
			t.Errorf("chunks of %d: got %d bytes and syncs at %v, want all data and a sync at every Step", size, file.Len(), synced)
		}
	}
}

// The kernel reports a write error only once, so the caller's final sync would not see it.
func TestWriter_ReturnsSyncError(t *testing.T) {
	broken := errors.New("input/output error")
	n, err := Writer(&bytes.Buffer{}, func() error { return broken }).Write(make([]byte, 2*Step))
	if n != Step || !errors.Is(err, broken) {
		t.Errorf("got %d bytes, %v; want Step bytes and the sync error", n, err)
	}
}
