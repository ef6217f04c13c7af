package coordinator

import (
	"context"
	"testing"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
)

// siteWithNFS has only one PVC, which no node can capture.
type siteWithNFS struct {
	*fixture
	annotations map[string]string
}

func (s siteWithNFS) inventory(context.Context) (inventory, error) {
	in := newInventory("nfs")
	in.pvs["nfs"].Spec.CSI, in.claims[0].Annotations = nil, s.annotations
	return in, nil
}

func TestBackup_UnsupportedVolumeMakesTheSetPartialWithoutARetry(t *testing.T) {
	f := newFixture(t)
	f.program, f.source = restictest.Program(t), siteWithNFS{fixture: f}
	s := f.await(f.create(t.Context(), true))
	f.wantContents("partial site-1:1")
	wantText(t, s.Backup.Problems, "shop/nfs was not backed up")
	wantText(t, s.Backup.Problems, "annotate the PVC with "+sitebackup.ExcludeAnnotation)
	wantEqual(t, "the backup is repeated", !s.BackupRetry.IsZero(), false)
	wantEqual(t, "last good set", s.LastGoodSet, "")

	f.source = siteWithNFS{fixture: f, annotations: map[string]string{sitebackup.ExcludeAnnotation: "true"}}
	s = f.await(f.create(t.Context(), true))
	f.wantContents("complete site-1:1")
	wantEqual(t, "problems after the opt-out", len(s.Backup.Problems), 0)
}
