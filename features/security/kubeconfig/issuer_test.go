package kubeconfig

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

type stoppedDaemon struct{}

var errStopped = errors.New("controld is not running")

func (stoppedDaemon) Send(hostapi.Spec, *http.Request) (*http.Response, error) {
	return nil, errStopped
}

func TestUseDaemon_OnlyTheAdministratorGetsACertificateWithoutIt(t *testing.T) {
	now, series := time.Now(), admincredential.Series{ID: "current"}
	p, _ := newPeer(t, now)
	requireNoError(t, security.Save(p.stateDir, security.Settings{Profile: security.Standard}))
	requireNoError(t, admincredential.Save(p.stateDir, series))
	files := map[string]Identity{"user": {"ann", nil}, "admin before hardening": {AdminUser, []string{mastersGroup}}, "admin": {AdminUser, series.Groups()}}
	dir := t.TempDir()
	for name, identity := range files {
		file, err := p.New(identity.User, identity.Groups, 90*day, now)
		requireNoError(t, err)
		requireNoError(t, os.WriteFile(filepath.Join(dir, name), file, 0o600))
	}

	warnings := 0
	p.UseDaemon(t.Context(), stoppedDaemon{}, func(error) { warnings++ })
	if _, err := p.New("ann", nil, day, now); !errors.Is(err, errStopped) {
		t.Errorf("got %v for a user, want %v", err, errStopped)
	}
	_, err := p.New(AdminUser, series.Groups(), day, now)
	requireNoError(t, err)
	for name := range files {
		if renewal, err := p.RenewUserFile(filepath.Join(dir, name), now.Add(80*day), true); renewal.Changed != (name == "admin") || errors.Is(err, errStopped) == renewal.Changed {
			t.Errorf("%s: got %+v and %v, want only the admin series to renew", name, renewal, err)
		}
	}
	if warnings != 2 {
		t.Errorf("got %d warnings, want one for each unrecorded certificate", warnings)
	}
}
