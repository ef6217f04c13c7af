package feature

import (
	"context"
	"log/slog"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// Peer is what all features of a peer share. Its fields do not change once the store is open.
type Peer struct {
	// Config is what this process started with. Read the keys with the tag apply:"live" from CurrentConfig.
	Config   peer.Config
	Identity peer.Identity
	Version  string
	PKI      pki.Dir
	Log      *slog.Logger
	// Security returns the settings that this peer runs with.
	Security func() security.Settings
	// Live follows the site's settings. It is nil where they never change, as in a restore drill.
	Live *LiveConfig

	Raft       *raftfsm.Node
	Store      *store.Store
	Records    records.Store // Its writes are subject to the store's quota.
	Sync       *readiness.StoreSync
	Readiness  *readiness.Tracker
	API        API
	Hosts      *hostclient.Client
	Operations *operations.Registry
	Health     health.Tracker
}

// API is the part of localapi.Handle that needs no type of the API server.
type API interface {
	Published() bool
	AwaitReady(context.Context) error
	Client() (kubernetes.Interface, error)
	Dynamic() (dynamic.Interface, error)
	Informers() informers.SharedInformerFactory
	CachedNodes() []*corev1.Node
	CachedNodesAndPods() (kubernetes.Interface, []*corev1.Node, []*podtable.Row, error)
	Encryption() *peer.EncryptionStatus
	EffectiveOptions(context.Context) (evidence.APIServer, error)
	PrepareHardening(ctx context.Context, dryRun bool) error
}

// APIServer is the part of apiserver.Server that the features' hooks use.
type APIServer interface {
	Informers() informers.SharedInformerFactory
	NodeSessions() nodefeed.API
	LoopbackConfig() *rest.Config
	LoopbackConfigAs(user string) *rest.Config
	LastWrite(schema.GroupResource) (revision int64, err error)
}
