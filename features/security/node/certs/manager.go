// Package certs keeps a node's CAs and certificates current, and reports them.
package certs

import (
	"context"
	"encoding/json"
	"log/slog"
	"math"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/peers"
)

// Manager holds the cluster's CAs and the node's certificates.
type Manager struct {
	Node            *feature.Node
	CAs             *bootstrap.Trust
	Client, Serving *bootstrap.Manager

	trust atomic.Pointer[pki.Trust] // nil until a peer has sent it
}

// Feature returns the Manager's tasks. The node feed omits the certificate report, so ownNode must return the whole Node.
func (m *Manager) Feature(ownNode func() *v1.Node) feature.Feature {
	applier := feature.Applier[pki.Trust]{Name: "CA bundle", Staggered: true, Field: func(s nodefeed.Settings) *pki.Trust { return s.Trust }, Apply: m.applyTrust}
	return feature.Feature{Tasks: []feature.Task{
		applier.Task(m.Node),
		feature.Forever("certificate report", func(ctx context.Context) { m.reportCertificates(ctx, ownNode) }),
		feature.Forever("client certificate", func(ctx context.Context) { m.Client.Run(ctx, m.Node.Kube) }),
		feature.Forever("serving certificate", func(ctx context.Context) { m.Serving.Run(ctx, m.Node.Kube) }),
	}}
}

func (m *Manager) applyTrust(_ context.Context, trust *pki.Trust) error {
	m.trust.Store(trust) // Pods get the new bundle even if the node cannot save it.
	return m.CAs.Update(*trust)
}

// RootCA returns the bundle that pods should have, or "" if it is not known yet.
func (m *Manager) RootCA() string {
	if trust := m.trust.Load(); trust != nil {
		return trust.Bundle
	}
	return ""
}

// nodeCertificates lists the node's client and serving certificates, omitting any that it does not have yet.
func nodeCertificates(client, serving *bootstrap.Manager) []pki.Certificate {
	out := []pki.Certificate{}
	for _, m := range []struct {
		name    string
		manager *bootstrap.Manager
	}{{"client", client}, {"serving", serving}} {
		if c, err := m.manager.Certificate(); err == nil {
			out = append(out, pki.Certificate{Name: m.name, Ends: c.Leaf.NotAfter, Generation: pki.IssuerGeneration(c.Leaf)})
		}
	}
	return out
}

// reportCertificates publishes the node's certificates in a Node annotation until ctx is cancelled. `controld
// certificates` displays them, and the control plane does not retire a CA that signed one of them.
func (m *Manager) reportCertificates(ctx context.Context, ownNode func() *v1.Node) {
	// `controld networks` refuses a change while a Node lacks the report, so a new Node gets it at once.
	for interval := 250 * time.Millisecond; delay.Sleep(ctx, interval); {
		node := ownNode()
		if node.UID == "" {
			continue
		}
		interval = 10 * time.Second
		if err := m.updateReport(ctx, node); err != nil && ctx.Err() == nil {
			m.Node.Log.Warn("cannot report the node's certificates; retrying", "err", err)
		}
	}
}

// updateReport compares with the Node instead of the last report, because a restore reverts the annotation.
func (m *Manager) updateReport(ctx context.Context, node *v1.Node) error {
	report, err := json.Marshal(nodeCertificates(m.Client, m.Serving))
	if err != nil || node.Annotations[pki.CertificatesAnnotation] == string(report) {
		return err
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]any{"uid": node.UID, "annotations": map[string]string{pki.CertificatesAnnotation: string(report)}}})
	if err != nil {
		return err
	}
	return m.Node.Patch(ctx, patch)
}

// Metrics returns the certificate metrics. They use kubelet's names, so that existing alerts work.
func (m *Manager) Metrics() []prometheus.Collector {
	var out []prometheus.Collector
	for _, c := range []struct {
		manager     *bootstrap.Manager
		ttl, errors string
	}{
		{m.Client, "kubelet_certificate_manager_client_ttl_seconds", "kubelet_certificate_manager_client_expiration_renew_errors"},
		{m.Serving, "kubelet_certificate_manager_server_ttl_seconds", "kubelet_server_expiration_renew_errors"},
	} {
		out = append(out,
			prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: c.ttl, Help: "Seconds until the certificate expires; +Inf if there is no certificate."}, func() float64 {
				if expiry := c.manager.Expiry(); !expiry.IsZero() {
					return math.Trunc(time.Until(expiry).Seconds())
				}
				return math.Inf(1)
			}),
			prometheus.NewCounterFunc(prometheus.CounterOpts{Name: c.errors, Help: "Number of failed certificate renewals."}, func() float64 { return float64(c.manager.Failures.Load()) }))
	}
	return out
}

// PeerTransport returns a transport that does not fail over to another peer, and a function that closes its connections.
func (m *Manager) PeerTransport(peer string) (http.RoundTripper, func(), error) {
	set, err := peers.New(peer)
	if err != nil {
		return nil, nil, err
	}
	client := peers.NewClient(peers.ClientConfig{Set: set, Roots: m.CAs.Roots, Certificate: m.Client.Certificate, Logger: slog.New(slog.DiscardHandler)})
	return client, client.CloseConnections, nil
}
