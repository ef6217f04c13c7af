package configfiles

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

func directoryWith(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestRead_SelectsConfigurationFiles(t *testing.T) {
	dir := directoryWith(t, map[string]string{
		"pods/web.yaml": "web", "audit.kubeconfig": "audit",
		"admin.kubeconfig": "x", "admin.conf": "client-key-data: x", "joined.json": "{}",
		"key": "# comment\nAGE-SECRET-KEY-1QQ", "utf16": strings.Join(strings.Split("age-secret-key-1qq", ""), "\x00"),
		"archive": strings.Repeat("x", maxFileBytes+1),
	})
	other := directoryWith(t, map[string]string{"linked": "linked", "named": "named"})
	if err := errors.Join(os.Symlink(other+"/linked", dir+"/noded.yaml"), os.Symlink(dir, dir+"/cycle"),
		os.Symlink("loop", dir+"/loop"), os.Symlink("missing", dir+"/dangling"), syscall.Mkfifo(dir+"/fifo", 0o600)); err != nil {
		t.Fatal(err)
	}
	got, err := Read(dir, "", dir+"/pods", dir+"/key", dir+"/audit.kubeconfig", other+"/named", other+"/missing")
	want := []sitebackup.ConfigFile{
		{Path: dir + "/archive", Omitted: "it is larger than 1 MiB"},
		{Path: dir + "/noded.yaml", Mode: 0o600, Content: []byte("linked")},
		{Path: dir + "/pods/web.yaml", Mode: 0o600, Content: []byte("web")},
		{Path: dir + "/audit.kubeconfig", Mode: 0o600, Content: []byte("audit")},
		{Path: other + "/named", Mode: 0o600, Content: []byte("named")},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}

func TestRead_IncludesThePackagedFiles(t *testing.T) {
	if got, err := Read("", "../../../packaging/deb/controld.yaml", "../../../packaging/deb/noded.yaml"); err != nil || len(got) != 2 {
		t.Errorf("got %d files (%v), want 2: a comment must not look like a recovery key", len(got), err)
	}
}

func TestRead_FitsTheRouteOrFails(t *testing.T) {
	large := strings.Repeat("X", maxFileBytes-1000)
	dir := directoryWith(t, map[string]string{"a": large, "b": large, "c": large, "d": large})
	files, err := Read(dir)
	if body, _ := json.Marshal(files); err != nil || len(files) != 4 || int64(len(body)) > sitebackup.NodeConfigFilesRoute.MaxResponseBytes {
		t.Errorf("got %d files in %d bytes (%v), want 4 within the route's limit", len(files), len(body), err)
	}
	if _, err := Read(dir, directoryWith(t, map[string]string{"e": large})); err == nil || !strings.Contains(err.Error(), "4 MiB") {
		t.Errorf("got %v, want an error with the limit", err)
	}
}

func TestRead_NamesUnreadableFiles(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"admin.kubeconfig", "recovery.key", "policy.yaml"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0); err != nil {
			t.Fatal(err)
		}
	}
	runtime.LockOSThread() // This thread loses root's capabilities, and ends with the test.
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		t.Fatal(err)
	}
	want := []sitebackup.ConfigFile{{Path: dir + "/policy.yaml", Omitted: "the daemon may not read it"}}
	if got, err := Read(dir); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v (%v), want %v", got, err, want)
	}
}
