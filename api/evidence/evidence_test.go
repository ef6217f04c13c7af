package evidence

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestStatTree_FollowsLinkedDirectory(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	key := filepath.Join(dir, "key")
	if err := errors.Join(os.WriteFile(key, nil, 0o600), os.Chmod(key, 0o640), os.Symlink(dir, link)); err != nil {
		t.Fatal(err)
	}
	want := []File{{Path: filepath.Join(link, "key"), Mode: 0o640, UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}}
	if got := WithoutDirectories(StatTree(link)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestStat_MissingFile(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	if got := Stat(missing); len(got) != 1 || got[0].Error == "" {
		t.Errorf("required file: got %v, want an error", got)
	}
	if got := append(StatExisting(missing), StatTree(missing)...); len(got) != 0 {
		t.Errorf("optional file: got %v, want nothing", got)
	}
}

func TestListeners_OmitsConnections(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got, err := Listeners(); err != nil || len(got) != 1 || got[0].String() != listener.Addr().String() {
		t.Errorf("got %v, %v, want only %s", got, err, listener.Addr())
	}
}

func TestEncryptionProvider(t *testing.T) {
	for stored, want := range map[string]string{"k8s:enc:kms:v2:name:data": "kms", "k8s\x00k8s:enc:kms:": Unencrypted, "k8s:enc:data": Unencrypted, "": Unencrypted} {
		if got := EncryptionProvider([]byte(stored)); got != want {
			t.Errorf("%q: got %q, want %q", stored, got, want)
		}
	}
}
