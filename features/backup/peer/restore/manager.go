// Package restore fills new volumes from backup sets, and serves single files of them.
//
// A command stores a record for each PVC, and then creates the PVC with the record's token. The provisioner creates a
// volume and polls the Manager, which runs a job on the node that the provisioner names.
//
// Invariants:
//   - A PVC gets data only if a record has its namespace, name and token.
//   - Only a successful job of the current leader makes a volume complete. A stored phase never does.
//   - A cancelled or failed restore continues only when its command is repeated.
package restore

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// requestTimeout includes the wait for a running prune.
const requestTimeout = 30 * time.Minute

// Manager owns the records and jobs of volume restores. It implements restoreclaim.Restorer.
type Manager struct {
	peer    *feature.Peer
	records records.Store
	client  func() (kubernetes.Interface, error)
	sets    setReader
	log     *slog.Logger
	// otherLeader is feature.Peer.OtherLeader.
	otherLeader func(time.Duration) (hostapi.Target, string)
	// stallTimeout, if it is set, replaces sitebackup.StreamStallTimeout.
	stallTimeout time.Duration

	// commands serializes the requests and the cleanup.
	commands sync.Mutex

	mu sync.Mutex
	// term is the context of the leadership term. It is nil before the first one.
	term context.Context
	jobs map[sitebackup.Claim]*job
	// expires says when each record is deleted if its PVC does not exist.
	expires map[sitebackup.Claim]time.Time
}

// New returns a Manager. It starts nothing.
func New(p *feature.Peer, a *access.Manager) *Manager {
	return &Manager{peer: p, records: p.Records, client: p.API.Client, sets: destinationReader{a}, log: p.Log, otherLeader: p.OtherLeader}
}

// Feature returns the routes, the leader's task, the operation and the warnings.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		LeaderTasks: []feature.LeaderTask{{Name: "volume restores", Run: m.lead}},
		Routes: []hostapi.Handler{
			hostapi.Handle(sitebackup.RestoreRoute, feature.OnLeader(m.peer, sitebackup.RestoreRoute, requestTimeout, m.Start)),
			hostapi.Handle(sitebackup.CancelRestoresRoute, feature.OnLeader(m.peer, sitebackup.CancelRestoresRoute, time.Minute, hostapi.NoRequest(m.cancel))),
			hostapi.Handle(sitebackup.FindSetRoute, m.findSet),
			hostapi.HandleRaw(sitebackup.SnapshotRoute, m.serveSnapshot),
			hostapi.HandleRaw(sitebackup.FilesRoute, m.serveFiles),
			hostapi.HandleRaw(sitebackup.FileRoute, m.serveFile),
		},
		Operations: feature.Operations{operation.VolumeRestore: m.unfinished},
		Warnings:   m.warnings,
	}
}

func recordKey(claim sitebackup.Claim) string { return sitebackup.RestoresPrefix + claim.Key() }

// List returns the records in the order of their PVCs' names.
func (m *Manager) List() ([]sitebackup.Restore, error) {
	byKey, err := records.List[sitebackup.Restore](m.records, sitebackup.RestoresPrefix)
	var all []sitebackup.Restore
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		all = append(all, byKey[key])
	}
	return all, err
}

func isStopped(r sitebackup.Restore) bool {
	return r.Phase == sitebackup.PhaseCancelled || r.Phase == sitebackup.PhaseFailed
}

// update edits the stored record of r, unless that was stopped, replaced or deleted.
func (m *Manager) update(ctx context.Context, r sitebackup.Restore, edit func(*sitebackup.Restore)) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return records.Update(ctx, m.records, recordKey(r.Claim), func(current *sitebackup.Restore) (bool, error) {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		if current.Token != r.Token || isStopped(*current) {
			return false, nil
		}
		edit(current)
		return true, nil
	})
}

func (m *Manager) unfinished(context.Context) ([]operation.Status, error) {
	all, err := m.List()
	if len(all) == 0 {
		return nil, err
	}
	status := operation.Status{Kind: operation.VolumeRestore, State: operation.Stopped, Cancel: "controld backup cancel --restores"}
	var names []string
	for _, r := range all {
		names = append(names, "PVC "+r.Key())
		if r.Phase == sitebackup.PhaseRunning {
			status.State = operation.Running
		} else if !isStopped(r) && status.State == operation.Stopped {
			status.State = operation.Waiting
		}
	}
	status.Progress = operation.Remaining(names)
	return []operation.Status{status}, nil
}

func (m *Manager) warnings() []health.Warning {
	all, err := m.List()
	if err != nil {
		return health.FromMessages(health.VolumeRestoreFailing, "", err.Error())
	}
	var messages []string
	for _, r := range all {
		if r.Error != "" && r.Phase != sitebackup.PhaseCancelled {
			messages = append(messages, fmt.Sprintf("PVC %s cannot be restored from set %s: %s", r.Key(), r.Set, r.Error))
		}
	}
	return health.FromMessages(health.VolumeRestoreFailing, "", messages...)
}
