package main

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
)

func TestConfigCheck_OnAJoinedNode(t *testing.T) {
	ca, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	path := bootstrap.Paths{Root: dir}.ClientCert()
	cert, key, err := ca.Issue(pki.Leaf{CommonName: bootstrap.UserPrefix + "n1", Organizations: []string{bootstrap.NodesGroup}, Client: true}, time.Now())
	if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, slices.Concat(cert, key), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := call(t, "nodeName: n1\nstateDir: "+dir, "config", "--check"); err != nil {
		t.Errorf("the same name: %v", err)
	}
	for text, want := range map[string]string{
		"port: 10248":                    "port and healthPort",
		"port: 10256":                    "proxy.healthPort",
		"healthPort: 10249":              "proxy.statusPort",
		"address: 203.0.113.9":           "does not have 203.0.113.9",
		" maxPods: 50":                   "first key is not indented",
		"labels:\n\track: a":             "line 2 is indented with a tab",
		"systemReserved: {memory: 512m}": "write 512Mi",
		"systemReserved: {cpu: 50000}":   "pods would get none",
		"cpuManagerPolicy: static\nreservedSystemCPUs: '0,4000'": "4000",
	} {
		if _, err := call(t, text+"\nstateDir: "+dir, "config", "--check"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want an error with %q", text, err, want)
		}
	}
	if _, err := call(t, "nodeName: n2\nstateDir: "+dir, "config", "--check"); err == nil || !strings.Contains(err.Error(), "joined as n1") {
		t.Errorf("another name: got %v, want an error with the node's name", err)
	}
}

func TestConfigCheck_RejectsAFileAsStateDir(t *testing.T) {
	if _, err := call(t, "stateDir: /dev/null", "config", "--check"); err == nil || !strings.Contains(err.Error(), "not a directory") {
		t.Errorf("got %v, want an error for the file", err)
	}
}

func TestConfig_ShowsTheSitesValuesWithTheirSources(t *testing.T) {
	dir := t.TempDir()
	saved := `{"format":1,"good":{"values":{"maxPods":90,"logLevel":"debug"},"overrides":{"maxPods":"size=large"}}}`
	if err := os.WriteFile(filepath.Join(dir, "site-settings.json"), []byte(saved), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := call(t, "logLevel: info\nstateDir: "+dir, "config")
	for _, want := range []string{"\nmaxPods: 90\n", "\nlogLevel: info\n", "maxPods: the site's override for size=large", `logLevel: noded.yaml, instead of the site's "debug"`} {
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("got %v and\n%s\nwant %q", err, out, want)
		}
	}
	if _, err := call(t, out, "config"); err != nil {
		t.Errorf("the output is no valid noded.yaml: %v", err)
	}
}
