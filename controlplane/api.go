package controlplane

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/apiserver"
	"github.com/tripod-cluster/tripod/controllers/clusternetworkpolicy"
	"github.com/tripod-cluster/tripod/controlplane/peer"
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

// encryption is what this peer encrypts; nil where that is nothing, or the API
// has not started.
func (p *Peer) encryption() *peer.EncryptionStatus {
	p.mu.Lock()
	api := p.api
	p.mu.Unlock()
	if api == nil {
		return nil
	}
	e := api.Encryption()
	if e == nil {
		return nil
	}
	s := &peer.EncryptionStatus{Rules: e.Rules}
	if e.Problem != nil {
		s.Problem = e.Problem.Error()
	}
	return s
}

// runAPI serves Kubernetes' API as soon as the store answers.
func (p *Peer) runAPI(ctx context.Context, socket, runtimeDir string) error {
	err := p.awaitStore(ctx)
	if err != nil {
		return nil //nolint:nilerr // ctx has ended
	}
	if err := p.authorities.Settle(ctx, false); err != nil {
		p.log.Warn("cannot sync the CAs; starting the API server with this peer's local CAs", "error", err)
	}
	p.setWaiting("the Kubernetes API to start")
	policies := &feed.Server{}
	conf := apiserver.Config{
		Store: p.store, Proposer: p.writes, Leaser: p.node, MayBePartitioned: p.node.MayBePartitioned, EtcdSocket: socket,
		BindAddress: p.cfg.ListenAddress, Port: p.cfg.APIPort, AdvertiseAddress: p.id.Address, PKI: p.pki,
		ServiceCIDR: p.id.Cluster.ServiceCIDR, NodePorts: p.id.Cluster.NodePortRange,
		RuntimeDir:      filepath.Join(runtimeDir, "apiserver"),
		PodEvictionWait: (*time.Duration)(&p.cfg.PodEvictionWait),
		Options:         apiOptions(p.cfg),
		Handlers:        map[string]http.Handler{peer.JoinPath: http.HandlerFunc(p.serveJoin), pki.TrustPath: http.HandlerFunc(p.serveTrust), feed.Path: policies, networks.Path: http.HandlerFunc(p.serveNetworks)},
		Streams:         []string{feed.Path},
		ReadyChecks:     map[string]func() error{"raft-leader": p.hasLeader},
		Components:      map[string]func() error{"scheduler": p.schedulerHealth, "controller-manager": p.controllersHealth},
	}
	conf.Handlers[problemsPath] = http.HandlerFunc(p.serveProblems)
	conf.PreinstalledCRDs = map[string]apiserver.ReplacePolicy{clusternetworkpolicy.DefinitionName: clusternetworkpolicy.Replaces}
	conf.Handlers[vipLinkPath] = http.HandlerFunc(p.serveVIPLink)
	p.outlets(ctx, &conf)
	if conf.Also, err = p.listenVIP(); err != nil {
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
	if err := p.followPolicies(ctx, api, policies); err != nil {
		return err
	}
	api.Informers().Core().V1().Nodes().Informer() // for cached
	kube, err := kubernetes.NewForConfig(api.LoopbackConfig())
	if err != nil {
		return fmt.Errorf("make client: %w", err)
	}
	applicationsClient, err := kubernetes.NewForConfig(api.LoopbackConfigAs(applicationsUser))
	if err != nil {
		return fmt.Errorf("make client: %w", err)
	}
	p.mu.Lock()
	p.api, p.kube, p.tells = api, kube, p.newTeller(applicationsClient)
	p.mu.Unlock()
	go p.watchReady(ctx, api)
	return api.Run(ctx)
}

// client is the API's, for tasks of this process. It may be used while the API is
// not ready: what it is asked then fails or waits.
func (p *Peer) client() (kubernetes.Interface, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.kube == nil {
		return nil, fmt.Errorf("this peer is not ready yet: it is waiting for %s", p.waiting)
	}
	return p.kube, nil
}

// awaitAPI waits until the API of this peer runs.
func (p *Peer) awaitAPI(ctx context.Context) (*apiserver.Server, error) {
	t := time.NewTicker(50 * time.Millisecond)
	defer t.Stop()
	for {
		p.mu.Lock()
		api := p.api
		p.mu.Unlock()
		if api != nil && api.Ready() == nil {
			return api, nil
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-t.C:
		}
	}
}
