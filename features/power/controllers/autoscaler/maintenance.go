package autoscaler

import (
	"encoding/json"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controllers/runtime/podstate"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// renewalWindow is how long before the expiry of a certificate its host is started. noded renews a one-year certificate
// at least 73 days before it expires, so it does so as soon as it runs.
const renewalWindow = 60 * 24 * time.Hour

const upgradeInProgress = "an upgrade is in progress"

// reasonToStart says why a host that is off must run although no pending pod needs it, or returns "".
func (p *planner) reasonToStart(h *hostPlan) string {
	if p.upgrade.InProgress && !slices.Contains(p.upgrade.Skip, h.node.Name) {
		return upgradeInProgress
	}
	for _, pod := range h.pods { // A pod gets here by its nodeName, or because it tolerates every taint.
		if !belongsToNode(pod) && !podstate.Terminal(pod) && !p.isExpendable(pod) {
			return "pod " + podName(pod) + " is bound to it"
		}
	}
	return p.certificateWork(h.node)
}

// certificateWork says why a node must renew its certificates, or returns "".
func (p *planner) certificateWork(node *corev1.Node) string {
	var certificates []pki.Certificate
	if json.Unmarshal([]byte(node.Annotations[pki.CertificatesAnnotation]), &certificates) != nil {
		return "it has not reported when its certificates expire"
	}
	for _, certificate := range certificates {
		switch {
		case certificate.Generation < p.caGeneration:
			return "it needs certificates from the new CA"
		case certificate.Ends.Sub(p.now) < renewalWindow:
			return "it must renew a certificate that expires on " + certificate.Ends.UTC().Format(time.DateOnly)
		}
	}
	return ""
}
