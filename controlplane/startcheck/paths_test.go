package startcheck

import (
	"errors"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/internal/host/sandbox"
)

func TestPaths_InTheSandbox(t *testing.T) {
	unit := sandbox.Unit{"PrivateTmp": "yes", "ProtectHome": "yes", "ProtectSystem": "strict", "StateDirectory": "controld"}
	for want, cfg := range map[string]peer.Config{
		"":                                     peer.Default(),
		"move the file":                        {AuditPolicy: "/tmp/a.yaml"},
		"hides /root/s":                        {SnapshotDirectory: "/root/s"},
		"ReadWritePaths":                       {AuditLog: "/srv/audit.log"},
		"not a directory":                      {StateDir: "/dev/null"},
		"stateDir: /srv/controld is read-only": {StateDir: "/srv/controld"},
		"hides /root/secret-key":               {BackupS3: snapshotapi.S3Config{SecretKeyFile: "/root/secret-key"}},
	} {
		err := errors.Join(InputFiles(cfg, unit), CredentialFiles(cfg, unit), OutputPaths(cfg, unit))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestOutputPaths_ChecksTheBackupDirectoryOnlyOnItsPeer(t *testing.T) {
	cfg := peer.Config{StateDir: t.TempDir()}
	cfg.BackupDirectory.Path = "/root/backups"
	if err := peer.WriteIdentity(cfg.StateDir, peer.Identity{ID: "1", Name: "a", Address: "192.0.2.1"}); err != nil {
		t.Fatal(err)
	}
	for owner, wantHidden := range map[string]bool{"a": true, "b": false} {
		cfg.BackupDirectory.Peer = owner
		err := OutputPaths(cfg, sandbox.Unit{"ProtectHome": "yes"})
		if hidden := err != nil && strings.Contains(err.Error(), "hides /root/backups"); hidden != wantHidden {
			t.Errorf("the directory of peer %s: got %v, want it reported as hidden: %v", owner, err, wantHidden)
		}
	}
}
