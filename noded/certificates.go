package noded

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/diagnostics/health"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/pki"
)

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
func (d *daemon) reportCertificates(ctx context.Context) {
	var reported string
	for {
		if n, err := d.nodeInformers.Core().V1().Nodes().Lister().Get(d.nodeName); err == nil {
			b, err := json.Marshal(nodeCertificates(d.clientCertManager, d.servingCertManager))
			// The UID is part of the comparison, because a re-created Node has lost the annotation.
			if now := string(n.UID) + string(b); err == nil && now != reported {
				patch, _ := json.Marshal(map[string]any{"metadata": map[string]any{"uid": n.UID, "annotations": map[string]string{pki.CertificatesAnnotation: string(b)}}})
				if _, err = d.kube.CoreV1().Nodes().Patch(ctx, d.nodeName, types.MergePatchType, patch, metav1.PatchOptions{}); err == nil {
					reported = now
				} else if ctx.Err() == nil {
					d.log.Warn("cannot report the node's certificates; retrying", "err", err)
				}
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(10 * time.Second):
		}
	}
}

// certificateProblems describes each node certificate that has expired at the local time now, with the next step.
func (s Status) certificateProblems(now time.Time) []health.Warning {
	var out []health.Warning
	clock := fmt.Sprintf("if this host's clock is wrong (it says %s), set it: see `timedatectl`", FormatTime(now))
	if !s.ClientCert.IsZero() && now.After(s.ClientCert) {
		out = append(out, health.Newf(health.NodeCertificateExpired, s.Node, "the node's certificate expired on %s: run `noded join TOKEN@HOST` with a new token from `controld token --role node`; %s", FormatTime(s.ClientCert), clock))
	}
	if !s.ServingCert.IsZero() && now.After(s.ServingCert) {
		out = append(out, health.Newf(health.ServingCertificateInvalid, s.Node, "the serving certificate expired on %s: kubectl logs and exec do not work; noded requests a new one when it reaches the cluster; %s", FormatTime(s.ServingCert), clock))
	}
	return out
}
