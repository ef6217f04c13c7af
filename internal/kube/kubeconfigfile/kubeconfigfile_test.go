package kubeconfigfile

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testyaml"
)

func writeKubeconfig(t *testing.T, dir, tokenFile string) string {
	t.Helper()
	path := filepath.Join(dir, "kubeconfig")
	text := fmt.Sprintf(`apiVersion: v1
kind: Config
current-context: c
clusters: [{name: c, cluster: {server: "https://127.0.0.1:6443"}}]
contexts: [{name: c, context: {cluster: c, user: u}}]
users: [{name: u, user: {tokenFile: %q}}, {name: unused, user: {client-key: missing.key}}]
`, tokenFile)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRESTConfig_RefusesFilesPastALimit(t *testing.T) {
	testyaml.WantFilesRefused(t, func(path string) error { _, err := RESTConfig(path); return err })
}

func TestRESTConfig_RefusesNamedFilesPastALimit(t *testing.T) {
	testyaml.WantLargeFilesRefused(t, func(path string) error {
		_, err := RESTConfig(writeKubeconfig(t, t.TempDir(), path))
		return err
	})
}

func TestRESTConfig_ResolvesRelativePaths(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	config, err := RESTConfig(writeKubeconfig(t, dir, "token"))
	if err != nil {
		t.Fatal(err)
	}
	if config.BearerToken != "secret" || config.Host != "https://127.0.0.1:6443" {
		t.Errorf("got the token %q for %s, want the file's token and server", config.BearerToken, config.Host)
	}
}
