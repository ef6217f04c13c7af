package daemon

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func writeNodeCertificate(t *testing.T, path, node string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{Subject: pkix.Name{CommonName: bootstrap.UserPrefix + node}}
	cert, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	pair := append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...)
	if err := errors.Join(certErr, keyErr, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, pair, 0o600)); err != nil {
		t.Fatal(err)
	}
}

func TestResetStorage_DeletesLVMVolumesAfterAnEarlierReset(t *testing.T) {
	bin := t.TempDir()
	const lvm = `#!/bin/sh
case $1 in
vgs) echo '{"report":[{"vg":[{"vg_free":"0","vg_extent_size":"4194304","vg_tags":"disks.tripod.dev/host=rack4"}]}]}' ;;
lvs) echo '{"report":[{"lv":[{"lv_name":"vol-pvc-1","lv_size":"4194304","lv_tags":"disks.tripod.dev","lv_attr":"-wi-a-----"}]}]}' ;;
*) echo "$@" >>"$0.log" ;;
esac
`
	if err := os.WriteFile(filepath.Join(bin, "lvm"), []byte(lvm), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
	cfg := config.Default()
	cfg.StateDir, cfg.Storage.Pools = t.TempDir(), config.Pools{{Name: "data", VolumeGroup: "data"}}
	cert := bootstrap.Paths{Root: cfg.StateDir}.ClientCert()
	writeNodeCertificate(t, cert, "rack4")
	if err := errors.Join(ResetStorage(t.Context(), cfg, false, io.Discard), os.Remove(cert)); err != nil {
		t.Fatal(err)
	}
	if err := ResetStorage(t.Context(), cfg, true, io.Discard); err != nil {
		t.Fatalf("second reset: got %v, want success", err)
	}
	got, err := os.ReadFile(filepath.Join(bin, "lvm.log"))
	if want := "lvremove -y data/vol-pvc-1"; err != nil || strings.TrimSpace(string(got)) != want {
		t.Errorf("got the commands %q and %v, want %q", got, err, want)
	}
}
