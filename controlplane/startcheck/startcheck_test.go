package startcheck

import (
	"errors"
	"io/fs"
	"os"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestAsUser_DropsRootPermissionsOnlyForTheCheck(t *testing.T) {
	prerequisite.Root(t)
	cfg := peer.Config{AuditLog: t.TempDir() + "/new/audit.log"}
	check := func() error { return AuditLog(cfg) }
	if err := AsUser("nobody", check); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("as nobody: got %v, want a permission error", err)
	}
	if err := check(); err != nil {
		t.Errorf("as root: got %v, want no error", err)
	}
}

func TestAsUser_HasTheGroupsOfTheService(t *testing.T) {
	prerequisite.Root(t)
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Chmod(".", 0o755), os.WriteFile("key", nil, 0o600), os.Chmod("key", 0o640)); err != nil {
		t.Fatal(err)
	}
	read := func() error { _, err := os.ReadFile("key"); return err }
	if without, with := AsUser("nobody", read), AsUser("nobody", read, "root"); without == nil || with != nil {
		t.Errorf("got %v without the group and %v with it, want an error only without it", without, with)
	}
}

func TestChecks_RejectUnusableSettings(t *testing.T) {
	if AuditLog(peer.Config{AuditLog: os.TempDir()}) == nil {
		t.Error("got no error, want one for a directory as the audit log")
	}
	if ListenAddresses(peer.Config{ListenAddress: "203.0.113.9"}) == nil {
		t.Error("got no error, want one for an address that the host lacks")
	}
}
