package enroll

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestJoin_KeepsExistingEncryptionKeys(t *testing.T) {
	dir := t.TempDir()
	conf, keys := filepath.Join(dir, "controld.yaml"), filepath.Join(dir, "encryption.yaml")
	if err := os.WriteFile(conf, []byte("logLevel: info\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	o := JoinOptions{Config: peer.Config{EncryptionConfig: keys}, ConfigPath: conf, Out: io.Discard}
	if err := joinEncryption(o, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(keys); err == nil {
		t.Error("an encryption configuration was written for a cluster without encryption")
	}
	if err := os.WriteFile(keys, []byte("the operator's"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := joinEncryption(o, []byte("the cluster's")); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(keys); err != nil || string(b) != "the operator's" {
		t.Errorf("got %q, %v, want the existing keys unchanged", b, err)
	}
	if b, err := os.ReadFile(conf); err != nil || strings.Contains(string(b), "encryption") {
		t.Errorf("got %s, %v, want the configuration unchanged", b, err)
	}
}
