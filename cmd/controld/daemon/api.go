package daemon

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controllers/clusternetworkpolicy"
	"github.com/tripod-cluster/tripod/controlplane/apiport"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/controlplane/systemd"
	supplypeer "github.com/tripod-cluster/tripod/features/supply/peer"
	"github.com/tripod-cluster/tripod/internal/heap"
)

// apiOptions is what the operator says about the API.
func apiOptions(c peer.Config) apiserver.Options {
	return apiserver.Options{
		FeatureGates: c.FeatureGates, RuntimeConfig: c.RuntimeConfig,
		EncryptionConfig:     c.EncryptionConfig,
		AuthenticationConfig: c.AuthenticationConfig, AuthenticationWebhook: c.AuthenticationWebhook,
		AuthorizationConfig:    c.AuthorizationConfig,
		EnableAdmissionPlugins: c.EnableAdmissionPlugins, DisableAdmissionPlugins: c.DisableAdmissionPlugins, AdmissionConfig: c.AdmissionConfig,
		AuditPolicy: c.AuditPolicy, AuditWebhook: c.AuditWebhook,
		MaxRequestsInFlight: c.MaxRequestsInFlight, MaxMutatingRequestsInFlight: c.MaxMutatingRequestsInFlight,
	}
}

// expectPodCaches tells the garbage collector how much the heap will grow while the API server loads the pods.
func (p *Peer) expectPodCaches() {
	const minBytesPerPod = 2 << 10 // the row and its index entries
	pods, err := p.local.Store.Range(&pb.RangeRequest{Key: []byte("/registry/pods/"), RangeEnd: []byte("/registry/pods0"), CountOnly: true})
	if err == nil { // The API server reports a store that cannot be read.
		heap.ExpectGrowth(pods.Count * minBytesPerPod)
	}
}

// runAPI serves Kubernetes' API as soon as the store answers.
func (p *Peer) runAPI(ctx context.Context, socket, runtimeDir string) error {
	err := p.local.Readiness.AwaitStore(ctx)
	if err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	minor, err := p.version.Settle(ctx)
	if err != nil {
		return err
	}
	if err := p.security.Settle(ctx); err != nil {
		return err
	}
	if err := p.certs.Rotator.Settle(ctx, false); err != nil {
		p.local.Log.Warn("cannot sync the CAs; starting the API server with this peer's local CAs", "error", err)
	}
	readyChecks := map[string]func() error{"raft-leader": p.local.Readiness.CheckLeader, "raft-disk": p.local.Raft.CheckDisk}
	if p.settings != nil {
		if err := p.settings.Settle(); err != nil {
			return err
		}
		readyChecks["site-settings"] = p.settings.CheckReady
	}
	p.local.Readiness.SetWaiting("the Kubernetes API to start")
	p.expectPodCaches()
	stopEncryption := p.encryption.Start(ctx)
	defer stopEncryption()
	keyring := p.encryption.Keyring
	conf := apiserver.Config{
		Store: p.local.Store, Proposer: p.guard.KubernetesProposer(keyring), SecretCipher: keyring, Leaser: p.local.Raft, MayBePartitioned: p.local.Raft.MayBePartitioned, MayBeSlow: p.local.Raft.MayBeSlow, EtcdSocket: socket,
		BindAddress: p.local.Config.ListenAddress, Port: p.local.Config.APIPort, AdvertiseAddress: p.local.Identity.Address, PKI: p.local.PKI,
		ServiceCIDR: p.local.Identity.Cluster.ServiceCIDR, NodePorts: p.local.Identity.Cluster.NodePortRange,
		RuntimeDir:      filepath.Join(runtimeDir, "apiserver"),
		PodEvictionWait: (*time.Duration)(&p.local.Config.PodEvictionWait),
		Options:         apiOptions(p.local.Config),
		Security:        p.local.Security(),
		ReadyChecks:     readyChecks,
		HoldNodes:       p.leader.AwaitFirstScheduling,
		Components:      map[string]func() error{"scheduler": p.leader.SchedulerHealth, "controller-manager": p.leader.ControllersHealth},

		EmulatedVersion: minor, ObservePrerelease: p.version.ObserveRequest, DefersWrite: p.version.DefersWrite,
		ObserveHeartbeat: p.heartbeats.Record, ObserveLatency: p.timeline.APILatency.Observe, ObserveAudit: p.timeline.ObserveAudit,
	}
	conf.PreinstalledCRDs = map[string]apiserver.ReplacePolicy{clusternetworkpolicy.DefinitionName: clusternetworkpolicy.Replaces}
	conf.ObserveCertificate = p.seenCertificates.Observe
	conf.CheckServed = p.guard.Memory.CheckServed
	p.mountRoutes(ctx, &conf)
	if conf.Also, err = p.vip.Listen(); err != nil {
		return err
	}
	if p.local.Config.AuditLog != "none" {
		conf.AuditLog = p.local.Config.AuditLog
		if err := os.MkdirAll(filepath.Dir(conf.AuditLog), 0o700); err != nil {
			return fmt.Errorf("make the directory of the audit log: %w", err)
		}
	}
	api, err := apiserver.New(conf)
	if err != nil {
		return err
	}
	api.Informers().Core().V1().Nodes().Informer() // for localapi.Handle.CachedNodesAndPods
	if err := controllers.IndexPods(api.Informers().Core().V1().Pods().Informer()); err != nil {
		return err
	}
	kube, err := kubernetes.NewForConfig(api.LoopbackConfig())
	if err != nil {
		return fmt.Errorf("make client: %w", err)
	}
	if err := p.features.ConnectAPI(ctx, api, func() { p.api.Publish(api, kube) }); err != nil {
		return err
	}
	go p.local.Readiness.WatchAPI(ctx, func() error {
		err := api.Ready()
		for _, f := range p.features {
			if f.APIReady != nil {
				f.APIReady(err == nil)
			}
		}
		return err
	})
	if err := systemd.HideSocket(); err != nil { // p.vip.Listen has needed it.
		return err
	}
	return api.Run(ctx)
}

// allows is for the handlers of the API port, which run only when the server exists.
func (p *Peer) allows(ctx context.Context, request authorizer.Attributes) (bool, error) {
	return p.api.Server().Allows(ctx, request)
}

// recordAuditEvent is for the handlers of the API port, which run only when the server exists.
func (p *Peer) recordAuditEvent(event *audit.Event) { p.api.Server().RecordAuditEvent(event) }

// mountRoutes serves the features' routes on the API port. The filters are listed here, because their order decides
// which requests are authenticated.
func (p *Peer) mountRoutes(ctx context.Context, conf *apiserver.Config) {
	handlers := p.features.Routes()
	for _, f := range p.features {
		if f.APIRoutes != nil {
			handlers = append(handlers, f.APIRoutes(ctx)...)
		}
	}
	routes := apiport.NewRoutes(handlers, apiserver.PeersOnly)
	conf.Handlers, conf.Streams = routes.Handlers, routes.Streams
	conf.Before = func(next http.Handler) http.Handler {
		authenticated := p.tokens.WithPeerTokens(supplypeer.WithBasicAuth(next))
		return p.security.WithWriteDrain(routes.WithAnonymous(authenticated))
	}
}
