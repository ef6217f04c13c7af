package peer

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/proto"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
)

func TestRunIfIdle_YieldsToTheProvisioner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, result := &Provisioner{changes: map[string]*change{}}, make(chan error, 1)
		migrate := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		go func() { result <- p.runIfIdle(t.Context(), "v", migrate) }()
		synctest.Wait()
		deletion := &change{method: "DeleteVolume", request: &csi.DeleteVolumeRequest{}}
		_, err := p.await(t.Context(), "v", deletion, func(ctx context.Context) (proto.Message, error) {
			return nil, p.runIfIdle(ctx, "v", migrate)
		})
		if !errors.Is(err, errChanging) {
			t.Errorf("got %v for a migration during the deletion, want %v", err, errChanging)
		}
		if err := <-result; !errors.Is(err, context.Canceled) {
			t.Errorf("got %v for the migration before the deletion, want it canceled", err)
		}
	})
}

func TestRunJob_NeedsTheEndOfAMigration(t *testing.T) {
	// The script that would abort the migration cannot run, because python3 is missing.
	calls := fakeprogram.Install(t, "ceph", `
*"dump tripod/volumes/"*) printf %s '{"tripod/volumes/v": "{\"pool\": \"shared\"}"}';;
*"dump tripod/migrations/"*) echo '{"tripod/migrations/v/one": "{}"}';;
*"auth get-or-create"*) echo '[{"key": "key"}]';;
*json) echo '{}';;`)
	job := sitebackup.Job{Backup: &sitebackup.BackupJob{Volumes: []sitebackup.BackupVolume{{CaptureVolume: sitebackup.CaptureVolume{Handle: "shared/v"}}}}}
	err := newConnectedManager(t, connection{FileSystem: "fs"}).RunJob(t.Context(), "a", job, func() error { return nil })
	wantText(t, "the job's error", errorText(err), "step settle")
	if before, _, _ := strings.Cut(calls(), "tripod/migrations/"); !strings.Contains(before, "set tripod/captures/") {
		t.Errorf("got these calls, want the capture recorded first:\n%s", calls())
	}
}
