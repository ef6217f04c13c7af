package plane

import (
	"crypto/rand"
	"encoding/base64"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	apiserverv1 "k8s.io/apiserver/pkg/apis/apiserver/v1"
)

// The names of the control planes that MatchedPeer starts.
const (
	matchedUpstream = "matched-upstream"
	matchedControld = "matched-peer"
)

// MatchedPeer is Peer with one host, at an address of its own, so that it can run at the same time as Ours. Upstream does
// the same work as Tripod here: it signs tokens with ES256, encrypts Secrets with AES-GCM, and renews no leader Leases.
func MatchedPeer(t testing.TB) *Plane {
	t.Helper()
	if other.file != "" {
		return startTripod(t, other, matchedControld, 1, defaultSecurityProfile(), nil)
	}
	p, _ := prepare(t, matchedUpstream, 1)
	return p.runUpstream(t, []string{"--node-monitor-grace-period=" + silence.String(), "--leader-elect=false"},
		"--encryption-provider-config="+p.hosts[0].writeEncryptionConfig(t))
}

func (h *host) writeEncryptionConfig(t testing.TB) string {
	t.Helper()
	key := make([]byte, 32)
	_, err := rand.Read(key)
	must(t, err)
	keys := []apiserverv1.Key{{Name: "bench", Secret: base64.StdEncoding.EncodeToString(key)}}
	return h.writeConfig(t, "encryption.yaml", apiserverv1.EncryptionConfiguration{
		TypeMeta: metav1.TypeMeta{APIVersion: apiserverv1.SchemeGroupVersion.String(), Kind: "EncryptionConfiguration"},
		Resources: []apiserverv1.ResourceConfiguration{{
			Resources: []string{"secrets"},
			Providers: []apiserverv1.ProviderConfiguration{{AESGCM: &apiserverv1.AESConfiguration{Keys: keys}}},
		}},
	})
}
