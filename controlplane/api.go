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
	"github.com/tripod-cluster/tripod/controlplane/internal/apiport"
	"github.com/tripod-cluster/tripod/controlplane/internal/artifacts"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/nodefeed"
	"github.com/tripod-cluster/tripod/internal/peerapi"
	"github.com/tripod-cluster/tripod/netpolicy/feed"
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
		ReadyChecks:     map[string]func() error{"raft-leader": p.readiness.CheckLeader, "raft-disk": p.node.CheckDisk},
		Components:      map[string]func() error{"scheduler": p.leader.SchedulerHealth, "controller-manager": p.leader.ControllersHealth},
	}
	conf.PreinstalledCRDs = map[string]apiserver.ReplacePolicy{clusternetworkpolicy.DefinitionName: clusternetworkpolicy.Replaces}
	p.recordHeartbeats(ctx, &conf)
	p.observeAPIForTimeline(&conf)
	nodeFeed, startNodeFeed := p.newNodeFeed()
	policyFeed := hostapi.HandleRaw(peerapi.PolicyFeedRoute, nodefeed.LimitAge(policies).ServeHTTP)
	p.mountRoutes(&conf, append(p.artifacts.APIRoutes(ctx), nodeFeed, policyFeed))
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

// mountRoutes serves the features' routes on the API port, together with the streams that end with the API server.
func (p *Peer) mountRoutes(conf *apiserver.Config, streams []hostapi.Handler) {
	routes := apiport.NewRoutes(append(p.routes(), streams...), apiserver.PeersOnly)
	conf.Handlers, conf.Streams = routes.Handlers, routes.Streams
	conf.Before = func(next http.Handler) http.Handler {
		authenticated := p.tokenIssuer().WithPeerTokens(artifacts.WithBasicAuth(next))
		return p.security.WithWriteDrain(routes.WithAnonymous(authenticated))
	}
}
