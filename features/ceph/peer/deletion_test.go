package peer

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestDeleteVolume_WaitsLongOnlyAfterTheIrreversibleStep(t *testing.T) {
	sleep, err := exec.LookPath("sleep")
	if err != nil {
		t.Fatal(err)
	}
	calls := fakeprogram.Install(t, "ceph", `
*"dump tripod/volumes/"*) printf %s '{"tripod/volumes/v": "{\"pool\": \"replicated\"}"}';;
*"auth ls"* | *dump*) echo '{}';;
*"namespace ls"*) echo '[{"name": "v"}]';;
*" ls --pool"*) [ -e "$0.renamed" ] && echo '["deleted"]' || echo '["data"]';;
*" status "*) [ -e "$0.available" ] || exec `+sleep+` infinity; echo '{}';;
*" rename "*) : >"$0.renamed";;
*" rm --no-progress"*) exec `+sleep+` 1;;
*json) echo '[]';;`)
	rbd := filepath.Join(os.Getenv("PATH"), "rbd")
	if err := os.Symlink("ceph", rbd); err != nil {
		t.Fatal(err)
	}
	p := newConnectedManager(t, connection{BlockPool: cephapi.Replicated}).Provisioner
	p.deleteCallTimeout = 300 * time.Millisecond
	defer p.stop()
	deleteVolume := func() error {
		return p.Call(t.Context(), "DeleteVolume", &csi.DeleteVolumeRequest{VolumeId: "replicated/v"}, &csi.DeleteVolumeResponse{})
	}
	wantText(t, "while Ceph is unavailable", errorText(deleteVolume()), "did not finish in time")
	if len(p.changes) > 0 || strings.Contains(calls(), "rename") {
		t.Fatalf("got %d changes in progress and these calls, want the deletion to have ended without effect:\n%s", len(p.changes), calls())
	}
	if err := os.WriteFile(rbd+".available", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	poll.UntilNoError(t, 30*time.Second, "a removal that takes longer than the timeout", deleteVolume)
}

func TestDeleteSnapshot_DoesNotWaitForCephInTheBackground(t *testing.T) {
	sleep, err := exec.LookPath("sleep")
	if err != nil {
		t.Fatal(err)
	}
	for _, pool := range []string{cephapi.Replicated, cephapi.Shared} {
		t.Run(pool, func(t *testing.T) {
			calls := fakeprogram.Install(t, "ceph", `
*"dump tripod/snapshots/"*) printf %s '{"tripod/snapshots/s": "{\"pool\": \"`+pool+`\", \"volume\": \"v\"}"}';;
*) exec `+sleep+` infinity;;`)
			if err := os.Symlink("ceph", filepath.Join(os.Getenv("PATH"), "rbd")); err != nil {
				t.Fatal(err)
			}
			p := newConnectedManager(t, connection{BlockPool: cephapi.Replicated, FileSystem: cephapi.Shared}).Provisioner
			p.deleteCallTimeout = time.Second
			defer p.stop()
			err := p.Call(t.Context(), "DeleteSnapshot", &csi.DeleteSnapshotRequest{SnapshotId: pool + "/s"}, &csi.DeleteSnapshotResponse{})
			wantText(t, "while Ceph is unavailable", errorText(err), "did not finish in time")
			if len(p.changes) > 0 || strings.Contains(calls(), " rm ") {
				t.Fatalf("got %d changes in progress and these calls, want the deletion to have ended without effect:\n%s", len(p.changes), calls())
			}
		})
	}
}
