package snapshot

import (
	"io"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
)

func TestDownload_StopsAnEndlessSnapshot(t *testing.T) {
	chunk := make([]byte, 1<<20)
	for name, c := range map[string]struct {
		free, wantSize int64
		want           string
	}{
		"full disk":  {free: 100 << 20, wantSize: smallSnapshotBytes, want: "reserved for the store"},
		"small disk": {free: 3 << 30, wantSize: 2 << 30, want: "reserved for the store"},
		"large disk": {free: 1 << 40, wantSize: etcddb.MaxFileBytes, want: "larger than 64 GiB"},
	} {
		var written int64
		w := &downloadWriter{file: io.Discard, freeBytes: func(string) (int64, error) { return c.free - written, nil }}
		for written < c.free {
			if _, err := w.Write(chunk); err != nil {
				break
			}
			written += int64(len(chunk))
		}
		if written != c.wantSize || w.refusal == nil || !strings.Contains(w.refusal.Error(), c.want) {
			t.Errorf("%s: got %v after %d bytes, want %q after %d", name, w.refusal, written, c.want, c.wantSize)
		}
	}
}
