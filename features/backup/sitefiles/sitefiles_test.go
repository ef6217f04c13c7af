package sitefiles

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"filippo.io/age"
	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
)

func TestReader_RestoresSiteFilesWithTheRecoveryKey(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, source, stateDir := t.Context(), t.TempDir(), t.TempDir()
	file := &fstest.MapFile{Data: []byte("content")}
	must(os.CopyFS(source, fstest.MapFS{"cluster.db": file, "supply/sha256/new": file, "hosts/a/etc/noded.yaml": file, "passwords/pvc": file}))
	must(os.CopyFS(stateDir, fstest.MapFS{"supply/sha256/kept": file}))
	sets := catalog.Catalog{Store: destinationtest.Directory(t), Password: catalog.NewPassword()}
	key, err := age.GenerateX25519Identity()
	must(err)
	sealed, err := catalog.SealPassword(sets.Password, key.Recipient())
	must(err)
	must(catalog.WriteMarker(ctx, sets.Store, sitebackup.Marker{Format: sitebackup.Format, ID: "test", Cluster: "0000000000000001", SealedPassword: sealed}))
	repository := restic.Repository{Program: restictest.Program(t), Handler: gateway.New(sets.Store, 0).Handler("site-1", sitebackup.ReadWrite), Password: sets.PasswordOf("site-1"), TempDir: t.TempDir()}
	must(repository.Init(ctx))
	data, err := repository.BackupDir(ctx, source, restic.BackupOptions{Tag: "test"})
	must(err)
	data.Repository = "site-1"
	must(sets.WriteSet(ctx, sitebackup.Set{Format: sitebackup.Format, ID: "20260101-000000", Site: data}))

	reader, err := Open(ctx, sets.Store, Options{Set: sitebackup.LatestSet, RecoveryKey: key, TempDir: t.TempDir()})
	must(err)
	reader.repository.Program = repository.Program
	var snapshot strings.Builder
	if must(reader.DumpSnapshot(ctx, &snapshot)); snapshot.String() != "content" {
		t.Errorf("got the snapshot %q, want content", snapshot.String())
	}
	must(reader.InstallHostFiles(ctx, stateDir))
	must(reader.InstallSupply(ctx, stateDir, nil))
	for _, name := range []string{"supply/sha256/new", "supply/sha256/kept", sitebackup.RestoredHostsDir + "/a/etc/noded.yaml"} {
		if got, err := os.ReadFile(filepath.Join(stateDir, name)); string(got) != "content" {
			t.Errorf("%s: got %q, %v, want content", name, got, err)
		}
	}
	if entries, _ := os.ReadDir(stateDir); len(entries) != 2 {
		t.Errorf("got %v, want only the supply and the hosts' files", entries)
	}
}

func TestMoveFiles_LeavesDamagedBlobs(t *testing.T) {
	from, to, file := t.TempDir(), t.TempDir(), &fstest.MapFile{Data: []byte("intact")}
	intact, damaged := "sha256/"+digest.FromString("intact").Encoded(), "sha256/"+digest.FromString("other").Encoded()
	if err := os.CopyFS(from, fstest.MapFS{intact: file, damaged: file, "unknown/name": file}); err != nil {
		t.Fatal(err)
	}
	err := moveFiles(from, to, matchesDigest)
	if got, _ := filepath.Glob(to + "/*/*"); err != nil || len(got) != 1 || got[0] != filepath.Join(to, intact) {
		t.Errorf("got %v, %v, want only %s", got, err, intact)
	}
}
