package kubeconfig

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/pki"
)

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// expectGroups checks the certificate in a kubeconfig, and returns the file's content.
func expectGroups(t *testing.T, path string, want ...string) []byte {
	t.Helper()
	file, err := os.ReadFile(path)
	requireNoError(t, err)
	c, err := parse(file)
	requireNoError(t, err)
	cert, err := pki.ParseCert(c.Users[0].User.Cert)
	requireNoError(t, err)
	if !sameGroups(cert.Subject.Organization, want) {
		t.Fatalf("%s: got groups %v, want %v", path, cert.Subject.Organization, want)
	}
	return file
}

func TestRefreshAdmin_FollowsHardeningAndRevocation(t *testing.T) {
	now := time.Now()
	p, _ := newPeer(t, now)
	path := filepath.Join(t.TempDir(), "admin.kubeconfig")
	refresh := func(wantChanged bool, wantGroups ...string) []byte {
		t.Helper()
		if changed, err := p.RefreshAdmin(path, now); err != nil || changed != wantChanged {
			t.Fatalf("got changed=%v, %v, want changed=%v", changed, err, wantChanged)
		}
		return expectGroups(t, path, wantGroups...)
	}
	requireNoError(t, p.WriteAdmin(path, now))
	refresh(false, mastersGroup)
	if _, err := os.Stat(breakGlassBeside(path)); err == nil {
		t.Error("got a break-glass kubeconfig before hardening, want none")
	}

	// The file changes only when the daemon has served the hardened API.
	requireNoError(t, security.Save(p.stateDir, security.Settings{Profile: security.Standard}))
	refresh(false, mastersGroup)
	first, second := admincredential.Series{}, admincredential.Series{ID: "second"}
	requireNoError(t, admincredential.Save(p.stateDir, first))
	handedOut := refresh(true, first.Groups()...)
	refresh(false, first.Groups()...)

	requireNoError(t, admincredential.Save(p.stateDir, second))
	refresh(true, second.Groups()...)
	if _, err := p.Renew(handedOut, now); err == nil || !strings.Contains(err.Error(), "revoked") {
		t.Errorf("renew a revoked copy: got %v, want an error that names the revocation", err)
	}

	// A snapshot from before hardening was restored.
	requireNoError(t, security.Save(p.stateDir, security.Settings{}))
	refresh(true, mastersGroup)
}

func TestBreakGlass_IsPrivateLocalAndRenewed(t *testing.T) {
	now := time.Now()
	p, _ := newPeer(t, now)
	path := filepath.Join(t.TempDir(), "admin.kubeconfig")
	requireNoError(t, security.Save(p.stateDir, security.Settings{Profile: security.Standard}))
	requireNoError(t, p.WriteAdmin(path, now))
	expectGroups(t, path, admincredential.Series{}.Groups()...)
	_, err := p.RefreshAdmin(path, now.Add(200*day))
	requireNoError(t, err)

	file := expectGroups(t, breakGlassBeside(path), mastersGroup)
	if !strings.Contains(string(file), "https://192.0.2.1:6443") {
		t.Error("got another server, want the peer's own address")
	}
	if expiry, err := Ends(file); err != nil || expiry.Before(now.Add(500*day)) {
		t.Errorf("got expiry %v, %v, want a year after the renewal", expiry, err)
	}
	if info, err := os.Stat(breakGlassBeside(path)); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v, want mode 0600", info, err)
	}
}

func TestNew_ReservesTheAdminGroupOnlyAfterHardening(t *testing.T) {
	now, groups := time.Now(), []string{admincredential.Group}
	p, _ := newPeer(t, now)
	_, err := p.New("alice", groups, day, now)
	requireNoError(t, err)
	requireNoError(t, security.Save(p.stateDir, security.Settings{Profile: security.Standard}))
	for _, user := range []string{"alice", AdminUser} { // without a series, the API would reject both
		if _, err := p.New(user, groups, day, now); err == nil || !strings.Contains(err.Error(), "reserved") {
			t.Errorf("%s: got %v, want the group refused", user, err)
		}
	}
	_, err = p.New(AdminUser, admincredential.Series{}.Groups(), day, now)
	requireNoError(t, err)
}

func TestRenewFile_MakesOldAdminKubeconfigRevocableAfterHardening(t *testing.T) {
	now, series := time.Now(), admincredential.Series{ID: "current"}
	p, _ := newPeer(t, now)
	path := filepath.Join(t.TempDir(), "copy.kubeconfig")
	requireNoError(t, p.WriteAdmin(path, now))
	_, err := p.RenewUserFile(path, now.Add(200*day), false)
	requireNoError(t, err)
	expectGroups(t, path, mastersGroup)

	requireNoError(t, security.Save(p.stateDir, security.Settings{Profile: security.Standard}))
	if renewal, err := p.RenewUserFile(path, now.Add(400*day), false); renewal.Changed || err == nil {
		t.Errorf("before the series is known: got changed=%t, %v, want an error", renewal.Changed, err)
	}
	requireNoError(t, admincredential.Save(p.stateDir, series))
	_, err = p.RenewUserFile(path, now.Add(400*day), false)
	requireNoError(t, err)
	expectGroups(t, path, series.Groups()...)
}
