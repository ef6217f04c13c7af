package coordinator

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/supply"
)

func TestStageState_HasEveryBlobOfTheSnapshot(t *testing.T) {
	stateDir, dir, stored, d := t.TempDir(), t.TempDir(), newRecords(), digest.FromString("layer")
	blobs, err := supply.OpenBlobStore(filepath.Join(stateDir, "supply"), 1<<20)
	must(t, err)
	must(t, stored.Write(t.Context(), map[string]any{supply.Dir + "items/image": supply.Item{Name: "image", Blobs: map[digest.Digest]int64{d: 5}}}))
	site := Site{
		Peer:   &feature.Peer{Config: peer.Config{StateDir: stateDir}, Store: stored.Local, Records: stored, Log: slog.New(slog.DiscardHandler)},
		Supply: &supply.Replicator{Shelf: blobs, Records: stored, Others: func() ([]supply.Peer, bool) { return nil, true }},
		Origin: func() etcddb.Origin { return etcddb.Origin{Cluster: 1, Taken: time.Now()} },
	}
	missing, err := site.stageState(t.Context(), t.TempDir(), true)
	must(t, err)
	wantEqual(t, "missing items", strings.Join(missing, " "), "image")
	must(t, blobs.Put(d, strings.NewReader("layer")))
	missing, err = site.stageState(t.Context(), dir, true)
	must(t, err)
	wantEqual(t, "missing items", len(missing), 0)
	staged, err := supply.OpenBlobStore(filepath.Join(dir, sitebackup.SiteSupplyPath), 1<<20)
	must(t, err)
	size, _ := staged.Has(d)
	wantEqual(t, "size of the staged blob", size, 5)
	_, err = etcddb.Verify(filepath.Join(dir, sitebackup.SiteSnapshotPath), nil)
	must(t, err)
}

func TestWriteHostFiles_NamesOmittedFilesAndSavesTheRest(t *testing.T) {
	dir, files := t.TempDir(), []sitebackup.ConfigFile{{Path: "/large", Omitted: "too large"}, {Path: "/small"}}
	wantText(t, writeHostFiles(dir, hostclient.Host{Name: "a"}, files), `"/large" (too large)`)
	saved, err := filepath.Glob(dir + "/hosts/a/*")
	must(t, err)
	wantEqual(t, "saved files", strings.Join(saved, " "), dir+"/hosts/a/small")
}

func TestWriteHostFiles_ConfinesANode(t *testing.T) {
	dir := t.TempDir()
	write := func(role hostclient.Role, name string) error {
		return writeHostFiles(dir, hostclient.Host{Role: role, Name: "a"}, []sitebackup.ConfigFile{{Path: name, Content: []byte(role)}})
	}
	for _, name := range []string{"/../../cluster.db", "b/etc/x", "/etc/controld/new.yaml", "/etc//controld/x", "/"} {
		wantText(t, write(hostclient.RoleNode, name), "invalid path")
	}
	must(t, errors.Join(write(hostclient.RolePeer, "/srv/audit.yaml"), write(hostclient.RoleNode, "/srv/audit.yaml")))
	content, err := os.ReadFile(filepath.Join(dir, "hosts/a/srv/audit.yaml"))
	must(t, err)
	wantEqual(t, "the file's sender", string(content), "peer")
}
