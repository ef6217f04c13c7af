package restic_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination/destinationtest"
	"github.com/tripod-cluster/tripod/features/backup/gateway"
	"github.com/tripod-cluster/tripod/features/backup/restic"
	"github.com/tripod-cluster/tripod/features/backup/restic/restictest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

const repositoryName, firstPassword = "site-1", "the first password of the repository"

// fixture is an initialized repository behind a real gateway.
type fixture struct {
	restic.Repository
	store    sitebackup.ObjectStore
	progress *sitebackup.Progress // the last report
}

func newFixture(t *testing.T) fixture {
	f := fixture{store: destinationtest.Directory(t), progress: new(sitebackup.Progress)}
	f.Repository = restic.Repository{
		Program: restictest.Program(t), Password: firstPassword, Progress: func(p sitebackup.Progress) { *f.progress = p },
		TempDir: filepath.Join(t.TempDir(), strings.Repeat("too long for a socket:", 6)),
	}
	f = f.with(sitebackup.ReadWrite)
	must(t, f.Init(t.Context()))
	t.Cleanup(func() {
		if left, _ := os.ReadDir(f.TempDir); len(left) > 0 {
			t.Errorf("got the temporary files %v, want none", left)
		}
	})
	return f
}

func (f fixture) with(access sitebackup.Access) fixture {
	f.Handler = gateway.New(f.store, 0).Handler(repositoryName, access)
	return f
}

// failing answers the first requests for packs with an error.
func (f fixture) failing(method string, status int, times int64) fixture {
	var count atomic.Int64
	next := f.Handler
	f.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == method && strings.HasPrefix(r.URL.Path, "/data/") && count.Add(1) <= times {
			http.Error(w, "injected failure", status)
			return
		}
		next.ServeHTTP(w, r)
	})
	return f
}

// objects lists a directory of the repository, with the largest object first.
func (f fixture) objects(t *testing.T, dir string) (all []sitebackup.Object) {
	must(t, f.store.List(t.Context(), objectName(dir), func(o sitebackup.Object) error { all = append(all, o); return nil }))
	slices.SortFunc(all, func(a, b sitebackup.Object) int { return int(b.Bytes - a.Bytes) })
	return all
}

func (f fixture) backup(t *testing.T, dir, parent string) sitebackup.Data {
	t.Helper()
	data, err := f.BackupDir(t.Context(), dir, restic.BackupOptions{Tag: "set", Parent: parent})
	must(t, err)
	return data
}

// damage replaces an object with random bytes, or deletes it if size is 0, until the test ends.
func (f fixture) damage(t *testing.T, object sitebackup.Object, size int64) {
	ctx := context.Background()
	r, err := f.store.Get(ctx, object.Name, 0, 0)
	must(t, err)
	defer r.Close()
	original, err := io.ReadAll(r)
	must(t, err)
	t.Cleanup(func() { must(t, f.store.Put(ctx, object.Name, bytes.NewReader(original), object.Bytes)) })
	must(t, f.store.Delete(ctx, object.Name))
	if size > 0 {
		must(t, f.store.Put(ctx, object.Name, io.LimitReader(rand.Reader, size), size))
	}
}

func objectName(name string) string {
	return sitebackup.RepositoriesDir + "/" + repositoryName + "/" + name
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func shell(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

const describeTree = `find . -printf '%p %y %m %U:%G %T@ %n %l\n' | sort; find . -type f -exec cksum {} + | sort`

func TestRestoreDir_KeepsFilesAndMetadata(t *testing.T) {
	f, source, target := newFixture(t), t.TempDir(), t.TempDir()
	shell(t, source, `mkdir sub; echo text >sub/file; ln sub/file ./--link; ln -s missing symlink; truncate -s 8M sparse; mkfifo fifo`)
	if prerequisite.IsRoot() {
		shell(t, source, "chown -hR 999:998 .")
	}
	shell(t, source, "chmod 2750 .")
	for _, name := range []string{"", "/sub/file"} {
		if err := unix.Setxattr(source+name, "user.note", []byte("a,\x00b"), 0); err != nil {
			prerequisite.Missing(t, "extended attributes in %s: %v", source, err)
		}
	}
	deletedParent := strings.Repeat("0", 64)
	data := f.with(sitebackup.AppendOnly).backup(t, source, deletedParent)
	if data.Bytes < 8<<20 || data.AddedBytes == 0 || f.progress.Bytes != data.Bytes {
		t.Errorf("got %+v and the progress %+v, want at least 8 MiB in both", data, *f.progress)
	}
	if again := f.backup(t, source, data.Snapshot); again.AddedBytes != 0 {
		t.Errorf("got %+v for unchanged files, want nothing added", again)
	}
	f = f.with(sitebackup.ReadOnly)
	for range 2 {
		must(t, f.RestoreDir(t.Context(), data.Snapshot, "", target))
		if got, want := shell(t, target, describeTree), shell(t, source, describeTree); got != want {
			t.Errorf("got\n%swant\n%s", got, want)
		}
		shell(t, target, `test "$(stat -c %b sparse)" -lt 100; echo half >sub/file`)
	}
	for _, name := range []string{"", "/sub/file"} {
		value := make([]byte, 4)
		if _, err := unix.Getxattr(target+name, "user.note", value); string(value) != "a,\x00b" {
			t.Errorf("%q: got the attribute %q, %v, want the saved one", name, value, err)
		}
	}
	must(t, f.RestoreDir(t.Context(), data.Snapshot, "sub", target+"/part"))
	shell(t, target, "grep -x text part/file")
}

func TestRestoreDir_EmptyDirectory(t *testing.T) {
	f, source, target := newFixture(t), t.TempDir(), t.TempDir()
	must(t, os.Chmod(source, 0o710))
	must(t, f.RestoreDir(t.Context(), f.backup(t, source, "").Snapshot, "", target))
	if got, want := shell(t, target, describeTree), shell(t, source, describeTree); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestBackupDir_SurvivesLostResponses(t *testing.T) {
	f := newFixture(t).with(sitebackup.AppendOnly)
	var uploaded sync.Map
	lossy := f
	lossy.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			if _, repeated := uploaded.LoadOrStore(r.URL.Path, true); !repeated {
				f.Handler.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			}
		}
		f.Handler.ServeHTTP(w, r)
	})
	lossy.backup(t, t.TempDir(), "")
	must(t, f.Check(t.Context()))
}

func TestBackupStream_SavesOnlyCompleteInput(t *testing.T) {
	const size = 1 << 20
	f := newFixture(t)
	for want, input := range map[string]io.Reader{
		"ended after": io.LimitReader(rand.Reader, size-1), "longer": rand.Reader, "bad sector": iotest.ErrReader(errors.New("bad sector")),
	} {
		if _, err := f.BackupStream(t.Context(), "image", input, size, restic.BackupOptions{}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if got := f.objects(t, "snapshots"); len(got) > 0 {
		t.Errorf("got %v, want no snapshot", got)
	}
	var saved, restored bytes.Buffer
	data, err := f.BackupStream(t.Context(), "image", io.TeeReader(io.LimitReader(rand.Reader, size), &saved), size, restic.BackupOptions{})
	must(t, err)
	must(t, f.Dump(t.Context(), data.Snapshot, "image", &restored))
	if !bytes.Equal(restored.Bytes(), saved.Bytes()) || data.Bytes != size {
		t.Errorf("got %+v and %d bytes, want the saved bytes", data, restored.Len())
	}
	_, closed := io.Pipe()
	closed.Close()
	wantError(t, f.Dump(t.Context(), data.Snapshot, "image", closed), io.ErrClosedPipe)
}

func TestCheck_TellsDamageFromOtherFailures(t *testing.T) {
	f, source, ctx := newFixture(t), t.TempDir(), t.Context()
	shell(t, source, "head -c 100000 /dev/urandom >file")
	data := f.with(sitebackup.AppendOnly).failing(http.MethodPost, http.StatusBadGateway, 1).backup(t, source, "")
	f = f.with(sitebackup.ReadOnly)
	must(t, f.Check(ctx))
	if p := *f.progress; p.Bytes <= data.Bytes || p.Bytes != p.TotalBytes {
		t.Errorf("got %+v, want all packs read", p)
	}
	if err := f.failing(http.MethodGet, http.StatusForbidden, 100).Check(ctx); errors.Is(err, restic.ErrDamaged) || !strings.Contains(fmt.Sprint(err), "injected") {
		t.Errorf("got %v, want the refusal and no damage", err)
	}
	pack := f.objects(t, "data")[0]
	for name, size := range map[string]int64{"overwritten": pack.Bytes, "truncated": pack.Bytes / 2, "missing": 0} {
		t.Run(name, func(t *testing.T) {
			f.damage(t, pack, size)
			err := f.Check(ctx)
			wantError(t, err, restic.ErrDamaged)
			if text := fmt.Sprint(err); strings.Contains(text, "https://") || strings.Contains(text, "issue") {
				t.Errorf("got %q, want none of restic's advice", text)
			}
			wantError(t, f.RestoreDir(ctx, data.Snapshot, "/", t.TempDir()), restic.ErrDamaged)
			wantError(t, f.Dump(ctx, data.Snapshot, "file", io.Discard), restic.ErrDamaged)
		})
	}
	for _, dir := range []string{"index", "snapshots", "keys"} {
		t.Run(dir, func(t *testing.T) {
			f.damage(t, f.objects(t, dir)[0], 300)
			wantError(t, f.Check(ctx), restic.ErrDamaged)
		})
	}
}

func TestPrune_FreesSpaceAtFullDestination(t *testing.T) {
	f, source := newFixture(t), t.TempDir()
	shell(t, source, "head -c 9000 /dev/urandom >kept; head -c 9000 /dev/urandom >deleted")
	old := f.backup(t, source, "")
	shell(t, source, "rm deleted")
	full := f.failing(http.MethodPost, http.StatusInsufficientStorage, 100)
	_, err := full.BackupDir(t.Context(), source, restic.BackupOptions{})
	wantError(t, err, sitebackup.ErrFull)
	f.backup(t, source, "")
	must(t, f.store.Delete(t.Context(), objectName("snapshots/"+old.Snapshot)))
	before := f.objects(t, "data")
	must(t, full.Prune(t.Context()))
	if after := f.objects(t, "data"); len(after) >= len(before) {
		t.Errorf("got %v, want fewer packs than %v", after, before)
	}
	must(t, f.Check(t.Context()))
}

func TestSetSecondPassword_ReplacesEarlierOne(t *testing.T) {
	f := newFixture(t)
	must(t, f.SetSecondPassword(t.Context(), "old"))
	must(t, f.SetSecondPassword(t.Context(), "new"))
	if keys := f.objects(t, "keys"); len(keys) != 2 {
		t.Errorf("got %v, want two keys", keys)
	}
	must(t, f.Check(t.Context()))
	f.Password = "new"
	must(t, f.Check(t.Context()))
}

func TestRun_CancelStopsStalledRequest(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	stall := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { cancel(); <-r.Context().Done() })
	r := restic.Repository{Program: restictest.Program(t), Handler: stall, Password: firstPassword, TempDir: t.TempDir()}
	wantError(t, r.Init(ctx), context.Canceled)
	ctx, cancel = context.WithCancel(t.Context())
	defer cancel()
	wantError(t, r.Prune(ctx), context.Canceled)
}

func TestRun_ChildHidesPasswordAndDiesWithParent(t *testing.T) {
	const variable, password = "TRIPOD_TEST_RESTIC_DIR", "the-password"
	if dir := os.Getenv(variable); dir != "" {
		t.Fatal(restic.Repository{Program: dir + "/program", Password: password, TempDir: dir}.Prune(t.Context()))
	}
	dir := t.TempDir()
	read := func(path string) string { text, _ := os.ReadFile(path); return strings.TrimSpace(string(text)) }
	must(t, os.WriteFile(dir+"/program", []byte("#!/bin/sh\n{ env; echo \"$@\"; } >\"$0.visible\"; echo $$ >\"$0.pid\"; exec sleep 120"), 0o700))
	parent := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	parent.Env = append(os.Environ(), variable+"="+dir)
	must(t, parent.Start())
	proc := func(file string) string { return read("/proc/" + read(dir+"/program.pid") + "/" + file) }
	poll.Until(t, 30*time.Second, "the child has the highest OOM score", func() bool { return proc("oom_score_adj") == "1000" })
	if got := read(dir + "/program.visible"); strings.Contains(got, password) || strings.Contains(got, variable) {
		t.Errorf("got %q, want neither the password nor the parent's environment", got)
	}
	must(t, parent.Process.Kill())
	_ = parent.Wait()
	poll.Until(t, 30*time.Second, "the child is dead", func() bool { return proc("cmdline") == "" })
}
