package access

import (
	"bytes"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
)

func TestEnsureReserve_GrowsWithTheLargestIndex(t *testing.T) {
	s, ctx, content := destinationtest.Directory(t), t.Context(), make([]byte, 5<<20)
	for _, step := range []struct {
		object  string
		wantMiB int64
	}{
		{object: "repositories/pvc-a-1/index/1", wantMiB: 16},
		{object: "repositories/pvc-a-1/data/00/1", wantMiB: 16},
		{object: "repositories/pvc-b-1/index/1", wantMiB: 16},
		{object: "repositories/pvc-a-1/index/2", wantMiB: 32},
	} {
		if err := s.Put(ctx, step.object, bytes.NewReader(content), int64(len(content))); err != nil {
			t.Fatal(err)
		}
		if err := EnsureReserve(ctx, s); err != nil {
			t.Fatal(err)
		}
		if got, err := s.Stat(ctx, sitebackup.ReserveObject); got.Bytes != step.wantMiB<<20 {
			t.Errorf("after %s: got a reserve of %d bytes (%v), want %d MiB", step.object, got.Bytes, err, step.wantMiB)
		}
	}
}
