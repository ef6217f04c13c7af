package peer

import (
	"context"
	"fmt"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/secretstore"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

// applicationsUser is the user name under which the audit log records changes made for applications.
const applicationsUser = "system:tripod:applications"

// Manager owns this peer's manifest watcher. All exported fields are required.
type Manager struct {
	*feature.Peer
	Secrets *secretstore.Store
	Server  *localapi.Handle

	watcher atomic.Pointer[applications.ManifestWatcher]
}

// Connect creates the manifest watcher. It must be called before the server is published in m.API.
func (m *Manager) Connect(_ context.Context, server feature.APIServer) error {
	client, err := kubernetes.NewForConfig(server.LoopbackConfigAs(applicationsUser))
	if err != nil {
		return fmt.Errorf("make client: %w", err)
	}
	m.watcher.Store(&applications.ManifestWatcher{
		Dir: m.Config.ApplicationsDir(), ID: m.Identity.ID, Store: m.recordStore(client), Jobs: client.BatchV1(),
		Workloads: client, Log: m.Log, Peers: m.MemberNames,
		History: func(ctx context.Context) (applications.ClusterHistory, error) {
			return readHistory(ctx, client, m.Records, len(m.Raft.Replaced()) > 0)
		},
	})
	return nil
}

// readHistory identifies the cluster by the UID of kube-system, because a restore changes the Raft cluster's ID.
func readHistory(ctx context.Context, client kubernetes.Interface, store records.Store, hasPredecessor bool) (applications.ClusterHistory, error) {
	system, err := client.CoreV1().Namespaces().Get(ctx, metav1.NamespaceSystem, metav1.GetOptions{})
	if err != nil {
		return applications.ClusterHistory{}, fmt.Errorf("identify the cluster: %w: see `controld status`", err)
	}
	var lost applications.LostChanges
	version, err := store.Get(applications.LostChangesKey, &lost)
	if err != nil {
		return applications.ClusterHistory{}, err
	}
	return applications.ClusterHistory{ID: string(system.UID), IsRestored: hasPredecessor || version.Revision != 0, Lost: lost}, nil
}

func (m *Manager) recordStore(client kubernetes.Interface) migratingRecords {
	return migratingRecords{secrets: applications.SecretRecords{API: client.CoreV1()}, store: m.Secrets}
}

// List returns the records of all applications, by name.
func (m *Manager) List(ctx context.Context) (map[string]*applications.Record, error) {
	watcher, err := m.manifestWatcher()
	if err != nil {
		return nil, err
	}
	return applications.ListFrom(ctx, watcher.Store)
}

// Status returns the status of all applications.
func (m *Manager) Status(ctx context.Context) ([]applications.Status, error) {
	watcher, err := m.manifestWatcher()
	if err != nil {
		return nil, err
	}
	return watcher.Status(ctx)
}

// manifestWatcher returns the manifest watcher, or an error if the API server has not been created yet.
func (m *Manager) manifestWatcher() (*applications.ManifestWatcher, error) {
	if _, err := m.API.Client(); err != nil {
		return nil, err
	}
	return m.watcher.Load(), nil
}

// PublishManifests publishes the manifests in this peer's applications directory to the cluster until ctx is cancelled.
func (m *Manager) PublishManifests(ctx context.Context) error {
	if _, err := m.Server.Await(ctx); err != nil {
		return err
	}
	watcher, err := m.manifestWatcher()
	if err == nil {
		watcher.Run(ctx)
	}
	return err
}

// Apply is the leader task that applies the stored manifests.
func (m *Manager) Apply(ctx context.Context, ready func()) error {
	api, err := m.Server.Await(ctx)
	if err != nil {
		return err
	}
	conf := api.LoopbackConfigAs(applicationsUser)
	conf.UserAgent = "controld/applications"
	conf.WarningHandlerWithContext = applications.WarningHandler{}
	a := applications.Applier{Log: m.Log, Peers: m.MemberNames}
	if a.Kube, err = kubernetes.NewForConfig(conf); err != nil {
		return err
	}
	if a.Dynamic, err = dynamic.NewForConfig(conf); err != nil {
		return err
	}
	a.Store, a.Changed = m.recordStore(a.Kube), recordChanges(ctx, m.Records)
	ready()
	a.Run(ctx)
	return nil
}

// Routes returns the routes of `controld applications`.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(applications.StatusRoute, hostapi.NoRequest(m.Status)),
		hostapi.Handle(applications.AllPeersRoute, hostapi.NoRequest(m.serveAllPeers)),
		hostapi.Handle(brokenRoute, hostapi.NoRequest(m.serveBroken)),
		hostapi.Handle(applications.ChangeRoute, m.changeApplications),
		hostapi.Handle(applications.EndHoldRoute, func(ctx context.Context, _ hostapi.None) (hostapi.None, error) {
			return hostapi.None{}, endHold(ctx, m.Records)
		}),
	}
}

// endHold empties the LostChanges. It keeps their key, whose existence says that the cluster was restored.
func endHold(ctx context.Context, store records.Store) error {
	return records.Update(ctx, store, applications.LostChangesKey, func(lost *applications.LostChanges) (bool, error) {
		isHolding := !lost.UnknownAt.IsZero() || len(lost.Versions) > 0
		*lost = applications.LostChanges{}
		return isHolding, nil
	})
}

func (m *Manager) changeApplications(ctx context.Context, q applications.ChangeRequest) ([]applications.Status, error) {
	watcher, err := m.manifestWatcher()
	switch {
	case err != nil:
	case q.Remove != "" && q.FilesDeleted:
		err = watcher.Uninstall(ctx, q.Remove, q.Hooks == "false")
	case q.Remove != "":
		err = watcher.Remove(ctx, q.Remove, q.Hooks == "false")
	case q.Install != "":
		err = watcher.Install(ctx, q.Install)
	default:
		err = watcher.SyncAll(ctx)
	}
	if err != nil {
		return nil, err
	}
	return watcher.Status(ctx)
}

// Feature publishes this peer's manifests, and applies those of all peers on the leader.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks:       []feature.Task{{Name: "applications", Run: m.PublishManifests, Scope: feature.NotInDrill}},
		LeaderTasks: []feature.LeaderTask{{Name: "applications", Run: m.Apply}},
		Routes:      m.Routes(),
		ConnectAPI:  m.Connect,
	}
}
