package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
)

func TestConfigCheck_RejectsWhatTheDaemonRefuses(t *testing.T) {
	dir := t.TempDir()
	if err := peer.WriteIdentity(dir, peer.Identity{Address: "192.0.2.1"}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "controld.yaml")
	for text, want := range map[string]string{
		"featureGates: {NoSuchGate: true}":             "NoSuchGate",
		"enableAdmissionPlugins: [Typo]":               "no admission plugin",
		"auditPolicy: " + dir + "/gone":                "no such file",
		"auditLog: " + dir:                             "is a directory",
		"runtimeConfig: {api/all: false}":              "priority and fairness",
		"enableAdmissionPlugins: [ImagePolicyWebhook]": "no config specified",
		"workers: {nosuchcontroller: 1}":               "nosuchcontroller",
		"schedulerConfig: " + dir + "/gone":            "no such file",
		"peerListenAddress: 127.0.0.1":                 "the other peers connect to 192.0.2.1",
	} {
		if err := os.WriteFile(path, []byte("stateDir: "+dir+"\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		c := root()
		c.SetArgs([]string{"config", "--check", "--config", path})
		if err := c.Execute(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}

func TestCheckGates_OnlyWarnsOfGatesThatTheClusterHas(t *testing.T) {
	const want = "EventedPLEG=true has no effect"
	gates := siteconfig.Settings{"featureGates": {Value: []byte(`{"EventedPLEG":true}`)}}
	for name, c := range map[string]struct {
		isPeer, isRefused bool
		stored            siteconfig.Settings
	}{
		"before init":  {stored: gates, isRefused: true},
		"edited":       {isPeer: true, isRefused: true},
		"already used": {isPeer: true, stored: gates},
	} {
		t.Run(name, func(t *testing.T) {
			effective := siteconfig.Effective{
				Config:     peer.Config{StateDir: t.TempDir(), FeatureGates: map[string]bool{"EventedPLEG": true}},
				Resolution: siteconfig.Resolution{Stored: c.stored, Wanted: gates},
			}
			if c.isPeer {
				if err := peer.WriteIdentity(effective.Config.StateDir, peer.Identity{Address: "192.0.2.1"}); err != nil {
					t.Fatal(err)
				}
			}
			var warnings strings.Builder
			err := checkGates(&warnings, effective)
			if refuses := err != nil && strings.Contains(err.Error(), want); refuses != c.isRefused || strings.Contains(warnings.String(), want) == c.isRefused {
				t.Errorf("got %v and the warning %q, want isRefused=%t and a warning otherwise", err, &warnings, c.isRefused)
			}
		})
	}
}

func runConfig(path string, flags ...string) error {
	c := root()
	c.SetOut(io.Discard)
	c.SetArgs(append([]string{"config", "--config", path}, flags...))
	return c.Execute()
}

func TestConfig_RejectsIgnoredKeysAndAMissingFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "controld.yaml")
	if err := runConfig(path, "--check"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v, want an error for the missing file", err)
	}
	if err := os.WriteFile(path, []byte("stateDir: "+t.TempDir()+"\nfeatureGates: {EventedPLEG: true}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := runConfig(path, "--check"); err == nil || !strings.Contains(err.Error(), "EventedPLEG=true has no effect") {
		t.Errorf("got %v, want an error for the ignored gate", err)
	}
	for _, text := range []string{" apiPort: 6443\nsnapshotKeep: 3", "logLevel: info\n---\nsnapshotKeep: 3"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if runConfig(path) == nil || runConfig(path, "--check") == nil {
			t.Errorf("%q: got no error, want one with and without --check", text)
		}
		if _, err := peer.LoadConfig(path); err != nil {
			t.Errorf("%q: got %v, want the daemon to start as earlier releases did", text, err)
		}
	}
}

func TestConfigCheck_ParsesTheNamedFiles(t *testing.T) {
	const (
		kind     = "apiVersion: apiserver.config.k8s.io/v1\nkind: "
		audit    = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: "
		secret   = "MDEyMzQ1Njc4OWFiY2RlZg=="
		provider = "resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: a, secret: " + secret + "}]}"
		plugins  = kind + "AdmissionConfiguration\nplugins: "
		enforce  = plugins + "[{name: PodSecurity, configuration: {apiVersion: pod-security.admission.config.k8s.io/v1, kind: PodSecurityConfiguration, defaults: {enforce: "
	)
	dir := t.TempDir()
	path, named := filepath.Join(dir, "controld.yaml"), filepath.Join(dir, "named.yaml")
	for _, c := range []struct{ key, text, want string }{
		{"auditPolicy", audit + "[{level: Metadata}]", ""},
		{"auditPolicy", audit + "[{level: All}]", "rules[0].level"},
		{"auditPolicy", audit + "[{level: None, user: [a]}]", "unknown field"},
		{"auditPolicy", audit + "[{level: None}]\n---\nrules: []", "second YAML document"},
		{"auditWebhook", "clusters: 3", "auditWebhook"},
		{"encryptionConfig", kind + "EncryptionConfiguration\n" + provider + "}]}]", ""},
		{"encryptionConfig", kind + "EncryptionConfiguration\n" + provider + ", identity: {}}]}]", "more than one provider"},
		{"encryptionConfig", provider + "}]}]", "kind is missing"},
		{"authenticationConfig", kind + "AuthenticationConfiguration", ""},
		{"authenticationConfig", kind + "AuthenticationConfiguration\njwt: [{issuer: {url: 'http://sso.test'}}]", "https"},
		{"authorizationConfig", kind + "AuthorizationConfiguration\nauthorizers: [{type: Node, name: node}, {type: RBAC, name: rbac}]", ""},
		{"admissionConfig", enforce + "baseline}}}]", ""},
		{"admissionConfig", enforce + "strict}}}]", "defaults.enforce"},
		{"admissionConfig", plugins + "[{name: ResourceQuota, path: gone}]", "no such file"},
		{"admissionConfig", plugins + "[{name: Podsecurity}]", "no admission plugin"},
	} {
		if err := errors.Join(os.WriteFile(named, []byte(c.text), 0o600), os.WriteFile(path, []byte("stateDir: "+dir+"\n"+c.key+": "+named), 0o600)); err != nil {
			t.Fatal(err)
		}
		err := runConfig(path, "--check")
		if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), secret)) {
			t.Errorf("%q: got %v, want %q and no key", c.text, err, c.want)
		}
	}
}
