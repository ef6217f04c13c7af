package peer

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

// defaultMaxFenced allows the largest minority: one node of three, or two of five.
const defaultMaxFenced = "49%"

type settings struct {
	Format    int    `json:"format"`
	Enabled   bool   `json:"enabled"`
	MaxFenced string `json:"maxFenced,omitempty"`
	// Epoch changes each time that fencing is enabled. A record of an earlier epoch is never revoked, because its node may
	// have been reinstalled or downgraded while fencing was off.
	Epoch string `json:"epoch,omitempty"`
	// leaseSeconds comes from leaseTimeKey, which is only written together with the settings. It is 0 without that key.
	leaseSeconds int
}

func (s settings) maxFenced() string { return cmp.Or(s.MaxFenced, defaultMaxFenced) }

// allowsRevoking reports whether the leader may begin to fence the node of a record.
func (s settings) allowsRevoking(r record) bool {
	return s.Enabled && r.Epoch == s.Epoch && r.Lease.Revocable()
}

// currentSettings returns the request that yields the stored settings.
func (m *Manager) currentSettings(context.Context) (fencingapi.FencingRequest, error) {
	s, _, err := m.leases.settings()
	if !s.Enabled {
		s.leaseSeconds = cmp.Or(s.leaseSeconds, defaultLeaseSeconds)
	}
	return fencingapi.FencingRequest{Enabled: s.Enabled, MaxFenced: s.maxFenced(), LeaseTime: fmt.Sprintf("%.0fs", s.leaseTime().Seconds())}, err
}

// Configure stores the settings. It changes nothing if they are in effect already.
func (m *Manager) Configure(ctx context.Context, request fencingapi.FencingRequest) error {
	if _, err := fencingapi.LimitFor(cmp.Or(request.MaxFenced, defaultMaxFenced), 0); err != nil {
		return fmt.Errorf("--max-fenced %w", err)
	}
	leaseSeconds, err := fencingapi.ParseLeaseTime(request.LeaseTime)
	if err != nil {
		return fmt.Errorf("--lease-time %w", err)
	}
	return records.Retry(func() error { return m.tryConfigure(ctx, request, leaseSeconds) })
}

func (m *Manager) tryConfigure(ctx context.Context, request fencingapi.FencingRequest, leaseSeconds int) error {
	if err := m.cfg.Records.ReadIndex(ctx); err != nil {
		return fmt.Errorf("read the fencing settings: %w: see `controld status`", err)
	}
	current, version, err := m.leases.settings()
	if err != nil {
		return err
	}
	next := current
	next.Enabled, next.MaxFenced = request.Enabled, cmp.Or(request.MaxFenced, current.MaxFenced)
	next.leaseSeconds = cmp.Or(leaseSeconds, current.leaseSeconds)
	if next == current {
		return nil
	}
	next.Format = format
	if !next.Enabled || current.Enabled {
		return m.storeSettings(ctx, current, next, version)
	}
	next.Epoch, next.leaseSeconds = rand.Text(), cmp.Or(next.leaseSeconds, defaultLeaseSeconds)
	return m.cfg.Operations.Admit(ctx, operation.EnableFencing, func(ctx context.Context) error {
		return m.storeSettings(ctx, current, next, version)
	})
}

func (m *Manager) storeSettings(ctx context.Context, current, next settings, guard records.Version) error {
	if hostapi.IsDryRun(ctx) {
		return nil
	}
	values := map[string]any{settingsKey: next}
	if next.leaseSeconds != current.leaseSeconds {
		values[leaseTimeKey] = storedLeaseTime{Format: format, Seconds: next.leaseSeconds}
	}
	if err := m.cfg.Records.Write(ctx, values, guard); err != nil {
		return err
	}
	m.cfg.Log.Info("changed the fencing settings", "enabled", next.Enabled, "maxFenced", next.maxFenced(), "leaseTime", next.leaseTime())
	return nil
}

// EnabledIn reports whether fencing is enabled in a store that does not serve, such as a snapshot. s may be nil.
// Unreadable settings count as enabled.
func EnabledIn(s *store.Store) bool {
	if s == nil {
		return false
	}
	var stored settings
	_, err := records.Store{Local: s}.Get(settingsKey, &stored)
	return err != nil || stored.Enabled
}
