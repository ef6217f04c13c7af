package peer

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/features/siteconfig/nodesettings"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// change serves siteconfig.ChangeRoute.
func (m *Manager) change(ctx context.Context, changes siteconfig.Settings) (change siteconfig.Change, err error) {
	for key, setting := range changes {
		if err := m.checkSecrets(key, setting); err != nil {
			return change, err
		}
		if key != siteconfig.NodesKey && !slices.Contains(siteconfig.Keys(), key) {
			return change, fmt.Errorf("%s: this peer has no such setting: check the version of controld", key)
		}
	}
	err = records.Retry(func() error {
		record, version, err := m.awaitRecord(ctx)
		if err != nil {
			return err
		}
		next := record
		change, next.Failure = next.Set(changes), nil
		change.Generation = record.Generation
		if len(change.Keys) == 0 && record.Failure == nil {
			return nil
		}
		if err := m.check(record.Settings, next.Settings); err != nil {
			return err
		}
		if err := m.withInstalled(changes.Only(change.Keys...), m.deps.CheckIgnored); err != nil {
			return err
		}
		change.Generation++
		return m.commit(ctx, next, version, change)
	})
	if err != nil || hostapi.IsDryRun(ctx) {
		return change, err
	}
	return change, m.refresh()
}

// awaitRecord lets a new cluster create its record, so that `controld init` can be followed at once by a change.
func (m *Manager) awaitRecord(ctx context.Context) (siteconfig.Record, records.Version, error) {
	record, version, err := m.stored()
	if !errors.Is(err, errNoRecord) || !m.isSettled() || !m.deps.Ready() {
		return record, version, err
	}
	if err := m.storeEdits(ctx); err != nil {
		return record, version, err
	}
	return m.stored()
}

// commit writes a changed record. A change that restarts the peers is an operation, which others can refuse.
func (m *Manager) commit(ctx context.Context, next siteconfig.Record, read records.Version, change siteconfig.Change) error {
	write := func(ctx context.Context) error {
		if hostapi.IsDryRun(ctx) {
			return nil
		}
		return m.write(ctx, next, read)
	}
	if len(change.RestartKeys) == 0 {
		return write(ctx)
	}
	return m.deps.Operations.Admit(ctx, operation.Reconfigure, write)
}

// check returns an error if the site must not change from one value of its settings to the other.
func (m *Manager) check(before, after siteconfig.Settings) error {
	changed := before.Changed(after)
	if len(changed) == 0 {
		return nil
	}
	if err := after.Validate(); err != nil {
		return err
	}
	if slices.Contains(changed, siteconfig.NodesKey) {
		if err := nodesettings.Check(after.Get(siteconfig.NodesKey).Value); err != nil {
			return err
		}
	}
	if slices.Contains(changed, "runtimeConfig") {
		if err := checkRequiredAPIs(after); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(changed, siteconfig.IsReadAtStart) {
		return nil
	}
	return m.withInstalled(after, m.deps.Check)
}

// stableAPI matches the names in runtimeConfig that cover a stable version, or one of its resources.
var stableAPI = regexp.MustCompile(`^api/(all|ga)$|(^|/)v[0-9]+(/|$)`)

// checkRequiredAPIs refuses to switch off a stable API. A peer would serve without it, so no trial would notice that the
// scheduler, the controllers or the nodes wait for it.
func checkRequiredAPIs(settings siteconfig.Settings) error {
	values, err := settings.Values()
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(values.RuntimeConfig)) {
		isSpare := name == "autoscaling/v1" || name == "api/all" && values.RuntimeConfig["api/ga"]
		if !values.RuntimeConfig[name] && stableAPI.MatchString(name) && !isSpare {
			return fmt.Errorf("runtimeConfig: %s cannot be switched off, because the scheduler, the controllers and the nodes need the stable APIs: withhold it with RBAC instead", name)
		}
	}
	return nil
}

// withInstalled runs a check on a temporary copy of the settings' files. Its error names them as an export does.
func (m *Manager) withInstalled(settings siteconfig.Settings, check func(peer.Config) error) error {
	if err := os.MkdirAll(m.installDir(), 0o700); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(m.installDir(), "check") // The next start removes what a crash leaves here.
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	config := m.config
	if config.SiteConfig, err = settings.Install(dir); err != nil {
		return err
	}
	if err := check(config); err != nil {
		installed := regexp.MustCompile(regexp.QuoteMeta(filepath.Clean(dir)) + `/[^/]+/`)
		return errors.New(installed.ReplaceAllString(err.Error(), ""))
	}
	return nil
}
