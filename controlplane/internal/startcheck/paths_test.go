package startcheck

import (
	"errors"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/backup"
	"github.com/tripod-cluster/tripod/controlplane/peer"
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
		"hides /root/secret-key":               {BackupS3: backup.S3Config{SecretKeyFile: "/root/secret-key"}},
	} {
		err := errors.Join(InputFiles(cfg, unit), CredentialFiles(cfg, unit), OutputPaths(cfg, unit))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
