package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/controlplane/peer"
)

func TestConfigCheck_RejectsWhatTheDaemonRefuses(t *testing.T) {
	dir := t.TempDir()
	if err := peer.WriteIdentity(dir, peer.Identity{Address: "192.0.2.1"}); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, "controld.yaml")
	for text, want := range map[string]string{
		"featureGates: {NoSuchGate: true}":  "NoSuchGate",
		"enableAdmissionPlugins: [Typo]":    "no admission plugin",
		"workers: {nosuchcontroller: 1}":    "nosuchcontroller",
		"schedulerConfig: " + dir + "/gone": "no such file",
		"peerListenAddress: 127.0.0.1":      "the other peers connect to 192.0.2.1",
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
