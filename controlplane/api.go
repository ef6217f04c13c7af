package controlplane

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controllers"
	"github.com/tripod-cluster/tripod/controllers/clusternetworkpolicy"
	"github.com/tripod-cluster/tripod/controlplane/internal/apivip"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/problems"
	"github.com/tripod-cluster/tripod/controlplane/internal/diagnostics/reachability"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/cis"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/nodefeed"
	"github.com/tripod-cluster/tripod/internal/power/sitepower"
	"github.com/tripod-cluster/tripod/netpolicy/feed"
	"github.com/tripod-cluster/tripod/networks"
	"github.com/tripod-cluster/tripod/pki"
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
	const minBytesPerPod = 4 << 10 // the decoded pod and its index entries
	pods, err := p.store.Range(&pb.RangeRequest{Key: []byte("/registry/pods/"), RangeEnd: []byte("/registry/pods0"), CountOnly: true})
	if err == nil { // The API server reports a store that cannot be read.
		heap.ExpectGrowth(pods.Count * minBytesPerPod)
	}
}

// runAPI serves Kubernetes' API as soon as the store answers.
func (p *Peer) runAPI(ctx context.Context, socket, runtimeDir string) error {
	err := p.readiness.AwaitStore(ctx)
	if err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	if err := p.security.Settle(ctx); err != nil {
		return err
	}
	if err := p.certs.Rotator.Settle(ctx, false); err != nil {
		p.log.Warn("cannot sync the CAs; starting the API server with this peer's local CAs", "error", err)
	}
	p.readiness.SetWaiting("the Kubernetes API to start")
	p.expectPodCaches()
	stopEncryption := p.api.SecretEncryption.Start(ctx)
	defer stopEncryption()
	keyring := p.api.SecretEncryption.Keyring
	policies := &feed.Server{}
	conf := apiserver.Config{
		Store: p.store, Proposer: p.guard.KubernetesProposer(keyring), SecretCipher: keyring, Leaser: p.node, MayBePartitioned: p.node.MayBePartitioned, MayBeSlow: p.node.MayBeSlow, EtcdSocket: socket,
		BindAddress: p.cfg.ListenAddress, Port: p.cfg.APIPort, AdvertiseAddress: p.id.Address, PKI: p.pkiDir(),
		ServiceCIDR: p.id.Cluster.ServiceCIDR, NodePorts: p.id.Cluster.NodePortRange,
		RuntimeDir:      filepath.Join(runtimeDir, "apiserver"),
		PodEvictionWait: (*time.Duration)(&p.cfg.PodEvictionWait),
		Options:         apiOptions(p.cfg),
		Security:        p.security.Active(),
		Handlers:        map[string]http.Handler{peer.JoinPath: http.HandlerFunc(p.membership.ServeJoin), pki.TrustPath: http.HandlerFunc(p.certs.ServeTrust), feed.Path: nodefeed.LimitAge(policies), networks.Path: http.HandlerFunc(p.dualStack.ServeNetworks)},
		Streams:         []string{feed.Path},
		ReadyChecks:     map[string]func() error{"raft-leader": p.readiness.CheckLeader, "raft-disk": p.node.CheckDisk},
		Components:      map[string]func() error{"scheduler": p.leader.SchedulerHealth, "controller-manager": p.leader.ControllersHealth},
	}
	conf.Handlers[problems.Path] = p.problems
	conf.PreinstalledCRDs = map[string]apiserver.ReplacePolicy{clusternetworkpolicy.DefinitionName: clusternetworkpolicy.Replaces}
	conf.Handlers[apivip.LinkPath] = http.HandlerFunc(p.vip.ServeLink)
	conf.Handlers[cis.PeerRoute.Path] = http.HandlerFunc(p.serveCISState)
	conf.Handlers[sitepower.PeerRoute.Path] = apiserver.PeersOnly(hostapi.Handle(sitepower.PeerRoute, p.poweroff.Sequence.Serve))
	conf.Handlers[whatifPath] = http.HandlerFunc(p.serveLocalWhatif)
	conf.Handlers[whatifWarningsPath] = http.HandlerFunc(p.serveLocalWhatifWarnings)
	conf.Handlers[whyPath] = http.HandlerFunc(p.serveLocalWhy)
	conf.Handlers[reachability.ResultsPath] = http.HandlerFunc(p.problems.Nodes.ServeResults)
	conf.Handlers[apiserver.PathReachability] = http.HandlerFunc(p.problems.ServeNodeProbe)
	p.artifacts.RegisterAPI(ctx, &conf)
	withSupplyRoutes := conf.Before
	conf.Before = func(next http.Handler) http.Handler { return p.tokenIssuer().WithPublicRoutes(withSupplyRoutes(next)) }
	p.registerSecurityAPI(&conf)
	p.registerFencingAPI(&conf)
	p.recordHeartbeats(ctx, &conf)
	p.registerTimelineAPI(&conf)
	p.registerDoctorAPI(&conf)
	registerDiagnosticsAPI(&conf)
	startNodeFeed := p.registerNodeFeed(&conf)
	if conf.Also, err = p.vip.Listen(); err != nil {
		return err
	}
	if p.cfg.AuditLog != "none" {
		conf.AuditLog = p.cfg.AuditLog
		if err := os.MkdirAll(filepath.Dir(conf.AuditLog), 0o700); err != nil {
			return fmt.Errorf("make the directory of the audit log: %w", err)
		}
	}
	api, err := apiserver.New(conf)
	if err != nil {
		return err
	}
	checkReady, err := startNodeFeed(ctx, api)
	if err != nil {
		return err
	}
	if err := p.startPolicyFeed(ctx, api, policies); err != nil {
		return err
	}
	api.Informers().Core().V1().Nodes().Informer() // for localapi.Handle.CachedNodesAndPods
	if err := p.recordNodesAndPods(api); err != nil {
		return err
	}
	if err := controllers.IndexPods(api.Informers().Core().V1().Pods().Informer()); err != nil {
		return err
	}
	kube, err := kubernetes.NewForConfig(api.LoopbackConfig())
	if err != nil {
		return fmt.Errorf("make client: %w", err)
	}
	if err := p.apps.Connect(api); err != nil {
		return err
	}
	p.api.Publish(api, kube)
	if err := p.connectFencing(api); err != nil {
		return err
	}
	go p.runAdminAccess(ctx)
	go p.readiness.WatchAPI(ctx, checkReady)
	return api.Run(ctx)
}
