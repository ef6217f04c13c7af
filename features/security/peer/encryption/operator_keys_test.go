package encryption

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func operatorConfig(resource, key string) []byte {
	return fmt.Appendf(nil, "resources: [{resources: [%q], providers: [{secretbox: {keys: [{name: %s, secret: secret-of-%[2]s}]}}]}]", resource, key)
}

func TestOperatorKey_StaysSealedWhileInUse(t *testing.T) {
	for _, resource := range []string{"secrets", "*.*", "configmaps"} {
		c := newCluster(t, false)
		sealWith := func(file []byte) []byte {
			rotator := c.rotator(c.local)
			rotator.Encryption, rotator.EncryptionToSeal = func() []byte { return file }, (&OperatorKeyRetainer{Store: c.store}).ConfigToSeal
			must(t, rotator.Settle(t.Context(), false))
			document, err := rotator.Document()
			must(t, err)
			return document.Encryption
		}
		sealWith(operatorConfig("secrets", "key1"))
		c.propose(c.local, putRequest(secretKey, []byte("k8s:enc:secretbox:v1:key1:bytes")))
		rotated := operatorConfig(resource, "key2")
		sealed := sealWith(rotated)
		config, err := parseOperatorConfig(sealed)
		must(t, err)
		if keys := keysOfRules(config.Resources...); len(keys) < 2 || keys[0].key.Name != "key2" || keys[1].key.Secret != "secret-of-key1" || !hasRuleFor(config, "secrets") {
			t.Errorf("%s: got %s, want key2 first, and key1 for Secrets", resource, sealed)
		}
		if got := sealWith(rotated); !bytes.Equal(got, sealed) {
			t.Errorf("%s: the next leader sealed %s, want %s", resource, got, sealed)
		}
		c.propose(c.local, putRequest(secretKey, []byte("k8s:enc:secretbox:v1:key2:bytes")))
		if got := sealWith(rotated); !bytes.Equal(got, rotated) {
			t.Errorf("%s: after the rewrite, got %s, want %s", resource, got, rotated)
		}
	}
}

func TestStatus_ReportsMissingOperatorKey(t *testing.T) {
	c := newCluster(t, true)
	c.propose(c.local, putRequest(secretKey, []byte("k8s:enc:secretbox:v1:key1:bytes")))
	m := c.manager()
	m.OperatorConfig = filepath.Join(t.TempDir(), "encryption.yaml")
	for key, wantProblem := range map[string]bool{"key1": false, "key2": true} {
		must(t, os.WriteFile(m.OperatorConfig, operatorConfig("secrets", key), 0o600))
		if s := m.Status(); strings.Contains(s.Problem, "secretbox key1") != wantProblem || s.Counts.ByProviderKey["secretbox key1"] != 1 {
			t.Errorf("with %s: got %+v, want one value under key1 and problem=%t", key, s, wantProblem)
		}
	}
}
