package encryption

import (
	"cmp"
	"context"
	"fmt"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Feature reports and rotates the encryption keys.
func (m *Manager) Feature(api feature.API) feature.Feature {
	return feature.Feature{
		Routes: []hostapi.Handler{
			hostapi.Handle(securityapi.EncryptionRoute, func(context.Context, hostapi.None) (securityapi.SecretEncryption, error) { return m.Status(), nil }),
			hostapi.Handle(securityapi.RotateEncryptionKeyRoute, hostapi.NoRequest(m.Rotate)),
		},
		Operations: feature.Operations{operation.KeyRotation: m.Unfinished},
		Details: func(_ context.Context, s *peer.Status) []health.Warning {
			if api.Published() { // Before that, the store may not have caught up.
				s.Encryption = combinedStatus(api.Encryption(), m.Status())
			}
			return nil
		},
	}
}

// combinedStatus combines the operator's encryptionConfig and the cluster's own key for `controld status`.
func combinedStatus(configured *peer.EncryptionStatus, own securityapi.SecretEncryption) *peer.EncryptionStatus {
	if len(own.Keys) == 0 && own.Problem == "" {
		return configured
	}
	status, subject := configured, "secrets that encryptionConfig leaves unencrypted"
	if configured == nil {
		status, subject = &peer.EncryptionStatus{}, "secrets"
	}
	status.Problem = cmp.Or(status.Problem, own.Problem)
	if len(own.Keys) > 0 {
		rule := subject + ": written with aesgcm " + own.Keys[0].Name + " (the cluster's key)"
		if own.Pending > 0 {
			rule += fmt.Sprintf(", %d left to rewrite", own.Pending)
		}
		status.Rules = append(status.Rules, rule)
	}
	return status
}
