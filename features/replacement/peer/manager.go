// Package peer stores the replacements of lost hosts, and carries them out on the leader. The decisions are in package
// replacement.
package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/auth/credentials"
	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/controllers/diskprovisioner"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/backup/peer/access"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/features/replacement"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	keyPrefix    = "/tripod/host-replacements/"
	recordFormat = 1
	// requestTimeout includes reading the backup destination and asking Ceph.
	requestTimeout = 5 * time.Minute
)

// Ceph changes the daemons of the cluster's Ceph. features/ceph/peer implements and documents it.
type Ceph interface {
	IsConnected() bool
	RunsDaemons(node string) bool
	Layout(context.Context) (ceph.Layout, error)
	MoveMonitor(ctx context.Context, from, to string) error
	AddOSD(ctx context.Context, request cephapi.AddDiskRequest, uuid string) error
	RemoveOSD(ctx context.Context, id int) error
	RemoveHost(ctx context.Context, node string) error
}

// Restores fills new PVCs from backup sets.
type Restores interface {
	Start(context.Context, sitebackup.RestoreRequest) ([]sitebackup.Restore, error)
	List() ([]sitebackup.Restore, error)
}

// Manager is the feature. All exported fields are required.
type Manager struct {
	*feature.Peer
	Ceph     Ceph
	Backups  *access.Manager
	Restores Restores
	Ledger   credentials.Ledger
	// RemovePeer removes a peer by its ID, unless the quorum or the supply needs it. It obeys hostapi.IsDryRun.
	RemovePeer func(ctx context.Context, id string) error
}

// record is a stored replacement. It stays when it has finished, until the next one for that name.
type record struct {
	Format int `json:"format"`
	// Cluster is the Raft cluster's ID. A restore changes that, and so voids the record.
	Cluster uint64 `json:"cluster,string"`
	ID      string `json:"id"`
	replacement.Replacement
	// PVs has the lost PersistentVolumes by name, so that any leader can create one again.
	PVs map[string]*corev1.PersistentVolume `json:"pvs,omitempty"`

	version records.Version
}

// Feature returns the routes, the leader's task and the operation.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("host replacements", m.lead)},
		Operations:  feature.Operations{operation.HostReplacement: m.unfinished},
		Routes: []hostapi.Handler{
			hostapi.Handle(replacement.PlanRoute, feature.OnLeader(m.Peer, replacement.PlanRoute, requestTimeout, m.preview)),
			hostapi.Handle(replacement.StartRoute, feature.OnLeader(m.Peer, replacement.StartRoute, requestTimeout, m.start)),
			hostapi.Handle(replacement.CancelRoute, hostapi.NoResponse(m.cancel)),
			hostapi.Handle(replacement.ShowRoute, m.show),
		},
	}
}

// get returns a record without an ID if none is valid.
func (m *Manager) get(name string) (r record, err error) {
	version, err := m.Records.Get(keyPrefix+name, &r)
	switch {
	case err != nil:
		return record{}, err
	case r.Format > recordFormat:
		return record{}, fmt.Errorf("a later release has stored the replacement of %s: upgrade this peer", name)
	case r.Cluster != m.Raft.ClusterID():
		r = record{}
	}
	r.version = version
	return r, nil
}

// listUnfinished returns the records in the order of their names.
func (m *Manager) listUnfinished() (all []record, _ error) {
	names, err := records.List[struct{}](m.Records, keyPrefix)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		r, err := m.get(name)
		if err != nil {
			return nil, err
		}
		if !r.IsFinished() {
			all = append(all, r)
		}
	}
	return all, nil
}

func (m *Manager) unfinished(context.Context) (statuses []operation.Status, _ error) {
	all, err := m.listUnfinished()
	for _, r := range all {
		statuses = append(statuses, r.Status())
	}
	return statuses, err
}

func (m *Manager) show(_ context.Context, q replacement.Query) (replacement.Replacement, error) {
	r, err := m.get(q.Name)
	if err == nil && r.ID == "" {
		err = fmt.Errorf("there is no replacement of %s: see `controld status`", q.Name)
	}
	return r.Replacement, err
}

func (m *Manager) preview(ctx context.Context, request replacement.Request) (replacement.Plan, error) {
	_, plan, err := m.plan(ctx, request)
	return plan, err
}

// plan returns the record that a request leads to.
func (m *Manager) plan(ctx context.Context, request replacement.Request) (r record, plan replacement.Plan, _ error) {
	if m.Identity.Alone {
		return r, plan, peer.ErrDrill
	}
	if err := checkRequest(request); err != nil {
		return r, plan, err
	}
	if err := m.Records.ReadIndex(ctx); err != nil {
		return r, plan, err
	}
	stored, err := m.get(request.Name)
	if err != nil {
		return r, plan, err
	}
	if !stored.IsFinished() {
		plan.Changes, err = m.amend(ctx, &stored, request)
		plan.Replacement = stored.Replacement
		return stored, plan, err
	}
	r, isOff, err := m.takeInventory(ctx, request, stored)
	if errors.Is(err, errNotLost) && stored.ID != "" && !stored.Progress.Cancelled {
		return stored, replacement.Plan{Replacement: stored.Replacement}, nil
	}
	if err != nil {
		return r, plan, err
	}
	r.Format, r.Cluster, r.ID, r.version = recordFormat, m.Raft.ClusterID(), rand.Text(), stored.version
	plan = replacement.Plan{Replacement: r.Replacement, Changes: true}
	if err := m.Operations.Check(ctx, operation.HostReplacement); err != nil {
		plan.Refusal = err.Error()
	} else if !isOff && !request.PoweredOff {
		plan.Refusal = request.Name + " is silent, but it may be running behind a network fault: make sure that it is off, and add --powered-off"
	}
	return r, plan, nil
}

func (m *Manager) start(ctx context.Context, request replacement.Request) (started replacement.Replacement, _ error) {
	err := records.Retry(func() error {
		r, plan, err := m.plan(ctx, request)
		started = plan.Replacement
		switch {
		case err != nil || !plan.Changes:
			return err
		case plan.Refusal != "":
			return errors.New(plan.Refusal)
		}
		return m.Operations.Admit(ctx, operation.HostReplacement, func(ctx context.Context) error { return m.save(ctx, r) })
	})
	return started, err
}

// save stores r unless the record has changed since r was read.
func (m *Manager) save(ctx context.Context, r record) error {
	if r.IsFinished() {
		r.PVs = nil
	}
	return m.Records.Write(ctx, map[string]any{keyPrefix + r.Name: r}, r.version)
}

// cancel ends the Ceph part at once, because its steps can take days. The leader tidies up the other parts.
func (m *Manager) cancel(ctx context.Context, q replacement.Query) error {
	return records.Retry(func() error {
		if err := m.Records.ReadIndex(ctx); err != nil {
			return err
		}
		r, err := m.get(q.Name)
		switch {
		case err != nil || r.Progress.Cancelled:
			return err
		case r.IsFinished():
			return fmt.Errorf("no replacement of %s is under way: see `controld status`", q.Name)
		}
		r.Progress.Cancelled = true
		delete(r.Progress.Remaining, replacement.CephPart)
		return m.save(ctx, r)
	})
}

// cluster returns the access to the Kubernetes API.
func (m *Manager) cluster() (cluster, error) {
	client, err := m.API.Client()
	if err != nil {
		return cluster{}, err
	}
	return cluster{client: client, disks: diskprovisioner.Proxy(client.CoreV1().RESTClient()), restores: m.Restores}, nil
}
