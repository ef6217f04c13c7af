package peer

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/usage"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Manager is the feature.
type Manager struct {
	*feature.Peer
	secrets *secretstore.Store
	// connecting is locked by a command that replaces the connection, and locked for reading until a change is stored.
	connecting sync.RWMutex
	// Changes needs its UpgradePlan to be set.
	Changes ChangeStore
	// Provisioner serves the provisioner while this peer leads.
	Provisioner *Provisioner
	// TimeLeft, if it is set, returns the forecast for Space, and whether that is reason for a warning.
	TimeLeft func() (left string, low bool)

	lastSpace    atomic.Pointer[usage.Space]
	lastWarnings atomic.Pointer[[]health.Warning]
	// monitorsAnswered is what the last health check found. Only monitorHealth uses it.
	monitorsAnswered bool
	jobs             jobVolumes
	rollback         *rollbackGuard
}

// New returns a Manager. It starts nothing.
func New(local *feature.Peer, secrets *secretstore.Store) *Manager {
	m := &Manager{Peer: local, secrets: secrets, rollback: &rollbackGuard{Peer: local}}
	m.Changes = ChangeStore{Records: local.Records, Operations: local.Operations, ClusterID: func() uint64 { return local.Raft.ClusterID() }}
	m.Provisioner = &Provisioner{manager: m, deleteCallTimeout: changeWait, changes: map[string]*change{}}
	return m
}

// Feature serves the operator and the nodes.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks:       []feature.Task{{Name: "Ceph health", Run: m.monitorHealth}, {Name: "Ceph rollback guard", Run: m.rollback.run}},
		LeaderTasks: []feature.LeaderTask{feature.ReadyAtOnce("ceph", m.lead), feature.ReadyAtOnce("ceph-changes", m.leadChanges), feature.ReadyAtOnce("ceph-clients", m.leadClients)},
		Operations:  feature.Operations{operation.StorageChange: m.Changes.Unfinished},
		Routes: []hostapi.Handler{
			hostapi.Handle(cephapi.AttachRoute, m.attach),
			hostapi.Handle(cephapi.AttachmentsRoute, hostapi.NoRequest(m.attachmentsOfCaller)),
			hostapi.Handle(cephapi.ReleaseRoute, hostapi.NoResponse(m.release)),
			hostapi.Handle(cephapi.JobSnapshotRoute, hostapi.NoResponse(m.snapshotForJob)),
			hostapi.Handle(cephapi.JobAttachRoute, m.attachForJob),
			hostapi.Handle(toolsRoute, findTools),
			hostapi.Handle(cephapi.StatusRoute, hostapi.NoRequest(m.status)),
			hostapi.Handle(cephapi.LayoutRoute, hostapi.NoRequest(m.layout)),
			handleChange(m, cephapi.ConnectRoute, withoutChanges(m, m.connect)),
			handleChange(m, cephapi.DisconnectRoute, withoutChanges(m, m.disconnect)),
			handleChange(m, cephapi.EnableRoute, m.enable),
			handleChange(m, cephapi.AddDiskRoute, m.addDisk),
			handleChange(m, cephapi.RemoveDiskRoute, m.removeDisk),
		},
		HostWarnings: m.hostWarnings,
		Warnings:     m.warnings,
	}
}

// progress reports a step of a change to the operator.
type progress func(message string)

// warnf reports a part of the change that has failed or is not verified.
func (report progress) warnf(format string, args ...any) {
	report(cephapi.WarningPrefix + fmt.Sprintf(format, args...))
}

// handleChange streams the progress of a change. An error before the first step is an ordinary error response.
func handleChange[Request any](m *Manager, route hostapi.Route[Request, hostapi.Raw], change commandFunc[Request]) hostapi.Handler {
	return hostapi.HandleRaw(route, func(w http.ResponseWriter, r *http.Request) {
		request, err := route.Decode(r)
		if err != nil {
			route.Errors.Write(w, err)
			return
		}
		if m.Identity.Alone {
			route.Errors.Write(w, errors.New("a test restore must not use the Ceph cluster of the production cluster"))
			return
		}
		started := false
		send := func(p cephapi.Progress) { // If writing fails, the request's context ends too.
			started = true
			_ = json.NewEncoder(w).Encode(p)
			_ = http.NewResponseController(w).Flush()
		}
		switch err := change(r.Context(), request, func(message string) { send(cephapi.Progress{Message: message}) }); {
		case err == nil:
			send(cephapi.Progress{Done: true})
		case started:
			send(cephapi.Progress{Error: err.Error()})
		default:
			route.Errors.Write(w, err)
		}
	})
}
