//go:build system

package destination_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/catalog"
	"github.com/tripod-cluster/tripod/features/backup/destination"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const repositoryPath = "/tripod-backup/repositories/pvc-1"

func TestRestic_Directory(t *testing.T) {
	disk := smallDisk(t)
	testRestic(t, destination.Directory(disk), disk, "RESTIC_REPOSITORY="+disk+repositoryPath)
}

func TestRestic_Remote(t *testing.T) {
	disk := smallDisk(t)
	testRestic(t, remote(t, destination.Directory(disk)), disk, "RESTIC_REPOSITORY="+disk+repositoryPath)
}

func TestRestic_OpenSSH(t *testing.T) {
	disk := smallDisk(t)
	config, _ := startOpenSSH(t, disk)
	testRestic(t, open(t, config), disk, "RESTIC_REPOSITORY="+disk+repositoryPath)
}

func TestRestic_MinIO(t *testing.T) {
	disk := smallDisk(t)
	config := startMinIO(t, disk)
	secret, err := os.ReadFile(config.BackupS3.SecretKeyFile)
	must(t, err)
	s, key := open(t, config), string(bytes.TrimSpace(secret))
	testRestic(t, s, disk, "RESTIC_REPOSITORY="+s.String()+repositoryPath, "AWS_ACCESS_KEY_ID="+key, "AWS_SECRET_ACCESS_KEY="+key)

	config.BackupS3.Bucket = "missing"
	_, err = get(t, open(t, config), sitebackup.MarkerObject, 0, 0)
	wantFailure(t, err, "bucket")
}

// testRestic backs up to a full disk, and again after space is freed. With env, restic alone then reads the backup.
func testRestic(t *testing.T, s sitebackup.ObjectStore, disk string, env ...string) {
	testContract(t, s)
	program, g := restictest.Program(t), gateway.New(s, 0)
	with := func(a sitebackup.Access) restic.Repository {
		return restic.Repository{Program: program, Handler: g.Handler("pvc-1", a), Password: "a-password-of-sufficient-length", TempDir: t.TempDir()}
	}
	source, data := t.TempDir(), random(18<<20)
	must(t, os.WriteFile(source+"/file", data, 0o600))
	must(t, with(sitebackup.AppendOnly).Init(t.Context()))

	var usage syscall.Statfs_t
	must(t, syscall.Statfs(disk, &usage))
	must(t, os.WriteFile(disk+"/filler", make([]byte, int64(usage.Bavail)*usage.Bsize-4<<20), 0o600))
	if _, err := with(sitebackup.AppendOnly).BackupDir(t.Context(), source, restic.BackupOptions{Tag: "full"}); !errors.Is(err, sitebackup.ErrFull) {
		t.Fatalf("backup: got %v, want ErrFull", err)
	}
	for range 20 { // The server's refusal races with the upload.
		if err := put(t, s, "large", data); !errors.Is(err, sitebackup.ErrFull) {
			t.Fatalf("upload: got %v, want ErrFull", err)
		}
	}
	must(t, with(sitebackup.ReadWrite).Prune(t.Context()))
	for _, dir := range []string{"snapshots", "data"} {
		if got, err := list(t, s, "repositories/pvc-1/"+dir); got != "" || err != nil {
			t.Errorf("got %q, %v, want no remains of the failed backup", got, err)
		}
	}

	must(t, os.Remove(disk+"/filler"))
	poll.UntilNoError(t, time.Minute, "the server notices the free space", func() error { return put(t, s, "large", data) }, poll.Every(time.Second))
	saved, err := with(sitebackup.AppendOnly).BackupDir(t.Context(), source, restic.BackupOptions{Tag: "freed"})
	must(t, err)
	must(t, with(sitebackup.ReadOnly).Check(t.Context()))
	dump := exec.CommandContext(t.Context(), program, "--no-cache", "dump", saved.Snapshot, "/file")
	dump.Env, dump.Stderr = append(env, "RESTIC_PASSWORD=a-password-of-sufficient-length"), t.Output()
	if got, err := dump.Output(); err != nil || !bytes.Equal(got, data) {
		t.Errorf("restic alone: got %d bytes, %v, want the file", len(got), err)
	}
}

func wantAdvice(t *testing.T, config peer.Config, want string) {
	t.Helper()
	_, err := catalog.ReadMarker(t.Context(), open(t, config))
	if !errors.Is(err, catalog.ErrNotInitialized) || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "mount") {
		t.Errorf("got %v, want an uninitialized destination with %q, and no advice to mount a disk", err, want)
	}
}

func TestMinIO_EmptyDestinationNamesItsSettings(t *testing.T) {
	wantAdvice(t, startMinIO(t, smallDisk(t)), "check backupS3.bucket and backupS3.prefix")
}

func TestOpenSSH_EmptyDestinationNamesItsSetting(t *testing.T) {
	config, _ := startOpenSSH(t, smallDisk(t))
	wantAdvice(t, config, "check backupSSH.directory")
	config.BackupSSH.Directory += "/missing"
	wantAdvice(t, config, "the directory does not exist on the server")
}

func TestOpenSSH_Reconnects(t *testing.T) {
	config, disconnect := startOpenSSH(t, smallDisk(t))
	s := open(t, config)
	must(t, put(t, s, sitebackup.MarkerObject, random(100000)))
	disconnect()
	r, err := s.Get(t.Context(), sitebackup.MarkerObject, 0, 0)
	must(t, err)
	disconnect()
	_, err = io.ReadAll(r)
	r.Close()
	wantFailure(t, err, "read destination.json")
	must(t, put(t, s, "next", nil))
}
