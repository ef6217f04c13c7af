package daemon

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

func TestConfigFeature_WarnsAboutTheCurrentFile(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "controld.yaml")
	f := configFeature(&feature.Peer{}, Options{ConfigPath: path, Load: func() (peer.Config, error) { return peer.LoadConfig(path) }})
	for text, want := range map[string]health.Code{
		"": "", "---\nsnapshotKeep: 3": health.PeerConfigIgnored, "auditPolicy: " + path: health.PeerConfigInvalid,
		"featureGates: {GenericWorkload: true}": health.PeerConfigIgnored,
	} {
		if err := os.WriteFile(path, []byte("stateDir: "+dir+"\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		var got health.Code
		for _, warning := range f.Check(t.Context(), &peer.Status{}) {
			got = warning.Code
		}
		if got != want {
			t.Errorf("%q: got the warning %q, want %q", text, got, want)
		}
	}
}

func TestUnsupportedGate_IsRefusedOnlyInANewConfiguration(t *testing.T) {
	if os.Getenv(childConfigVariable) == "" { // The checks change the gates of the process.
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), childConfigVariable+"=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	cfg := peer.Default()
	cfg.StateDir, cfg.FeatureGates = t.TempDir(), map[string]bool{"GenericWorkload": true}
	for command, err := range map[string]error{
		"config apply or a reload": checkIgnoredSettings(cfg),
		"init":                     CheckConfigForInit(cfg, "", ""),
		"init with a site file":    CheckSiteSettingsForInit(cfg, ""),
	} {
		if err == nil || !strings.Contains(err.Error(), "GenericWorkload=true asks for a feature that Tripod does not implement") {
			t.Errorf("%s: got %v, want the gate to be refused", command, err)
		}
	}
	if err := errors.Join(checkStart(cfg), CheckConfigForEnrollment(cfg, ""), CheckFeatureGates(cfg, kubeversion.Built)); err != nil {
		t.Errorf("start, join or restore: got %v, want no error", err)
	}
	if err := peer.WriteIdentity(cfg.StateDir, peer.Identity{Address: "192.0.2.1"}); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(CheckConfigForInit(cfg, "", ""), CheckSiteSettingsForInit(cfg, "")); err != nil {
		t.Errorf("repeated init: got %v, want no error", err)
	}
}

func TestCheckConfigForEnrollment_AcceptsCertificatesThatItWillGet(t *testing.T) {
	cfg := peer.Default()
	cfg.StateDir, cfg.AuthenticationWebhook = t.TempDir(), filepath.Join(t.TempDir(), "webhook.yaml")
	for ca, want := range map[string]bool{"pki/ca.crt": true, "missing.crt": false} {
		text := "current-context: a\ncontexts: [{name: a, context: {cluster: a}}]\n" +
			"clusters: [{name: a, cluster: {server: 'https://webhook.test', certificate-authority: " + filepath.Join(cfg.StateDir, ca) + "}}]"
		if err := os.WriteFile(cfg.AuthenticationWebhook, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := CheckConfigForEnrollment(cfg, ""); (err == nil) != want {
			t.Errorf("%s: got %v, want accepted=%t", ca, err, want)
		}
	}
}

func TestCheckConfigForEnrollment_PendingFileHidesNoOtherError(t *testing.T) {
	cfg := peer.Default()
	cfg.StateDir, cfg.AuditPolicy = t.TempDir(), filepath.Join(t.TempDir(), "policy.yaml")
	cfg.AuditWebhook = filepath.Join(cfg.StateDir, "pki", "webhook.yaml")
	if err := os.WriteFile(cfg.AuditPolicy, []byte("not a policy"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := CheckConfigForEnrollment(cfg, ""); err == nil || !strings.Contains(err.Error(), cfg.AuditPolicy) || strings.Contains(err.Error(), cfg.AuditWebhook) {
		t.Errorf("got %v, want an error only about the audit policy", err)
	}
}
