// Package adminaccess revokes admin certificates, and copies the current certificate series from the store to the state
// directory. A systemd path unit reissues the admin kubeconfig when that copy changes.
package adminaccess

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// retryInterval is the delay after a failure to write the copy.
const retryInterval = 10 * time.Second

// copyMu keeps a slow writer from replacing the copy with an older series.
var copyMu sync.Mutex

var errNotHardened = errors.New("this cluster is not hardened, so its admin certificates are in system:masters and cannot be revoked: run `controld harden` first")

// Manager serves one peer. All fields are required.
type Manager struct {
	StateDir string
	Records  records.Store
	Ledger   credentials.Ledger
	Security func() security.Settings
	Log      *slog.Logger
}

// Run keeps the copy up to date until ctx ends. Call it when the API server is ready: a kubeconfig that is issued from
// the copy depends on a role binding that the server creates at startup.
func (m Manager) Run(ctx context.Context) {
	if !m.Security().Hardened() {
		return
	}
	delay.Follow(ctx, m.Records.Changes(ctx, admincredential.Prefix), retryInterval, m.copySeries, func(err error, _ int) {
		m.Log.Error("cannot save the admin certificate series; retrying", "error", err)
	})
}

// Routes returns the routes for the series of admin certificates.
func (m Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(admincredential.SyncRoute, hostapi.NoResponse(func(context.Context, hostapi.None) error {
			return m.copySeries()
		})),
		hostapi.Handle(admincredential.RevokeRoute, hostapi.NoResponse(func(ctx context.Context, _ hostapi.None) error {
			return m.revoke(ctx)
		})),
	}
}

// revoke serves the command of 0.2.0.
func (m Manager) revoke(ctx context.Context) error {
	if hostapi.IsDryRun(ctx) {
		return m.Ledger.CheckRevocable(credentials.AdminUser)
	}
	if err := m.Ledger.Revoke(ctx, credentials.AdminUser); err != nil {
		return err
	}
	return m.copySeries()
}

func (m Manager) copySeries() error {
	if !m.Security().Hardened() {
		return errNotHardened
	}
	copyMu.Lock()
	defer copyMu.Unlock()
	var series admincredential.Series
	if _, err := m.Records.Get(admincredential.Key, &series); err != nil {
		return err
	}
	return admincredential.Save(m.StateDir, series)
}

// Feature serves revocations of the admin certificates, and follows them once the API is ready.
func Feature(p *feature.Peer, ledger credentials.Ledger) feature.Feature {
	m := Manager{StateDir: p.Config.StateDir, Records: p.Records, Ledger: ledger, Security: p.Security, Log: p.Log}
	run := func(ctx context.Context) error {
		if p.API.AwaitReady(ctx) == nil {
			m.Run(ctx)
		}
		return nil
	}
	return feature.Feature{Tasks: []feature.Task{{Name: "admin access", Run: run}}, Routes: m.Routes()}
}
