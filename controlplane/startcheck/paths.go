package startcheck

import (
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/internal/host/sandbox"
)

// InputFiles rejects configuration files that the service cannot see. named has the paths that these files name.
func InputFiles(cfg peer.Config, unit sandbox.Unit, named ...string) error {
	return errors.Join(checkVisible(unit, named...), checkVisible(unit, cfg.EncryptionConfig, cfg.AuthenticationConfig, cfg.AuthenticationWebhook,
		cfg.AuthorizationConfig, cfg.AdmissionConfig, cfg.AuditPolicy, cfg.AuditWebhook, cfg.SchedulerConfig))
}

// CredentialFiles rejects credentials of a destination or the directory that the service cannot see. They do not prevent its start.
func CredentialFiles(cfg peer.Config, unit sandbox.Unit) error {
	return checkVisible(unit,
		cfg.SnapshotS3.CAFile, cfg.SnapshotS3.AccessKeyFile, cfg.SnapshotS3.SecretKeyFile, cfg.SnapshotSSH.KeyFile,
		cfg.BackupS3.CAFile, cfg.BackupS3.AccessKeyFile, cfg.BackupS3.SecretKeyFile, cfg.BackupSSH.KeyFile,
		cfg.LDAP.CAFile, cfg.LDAP.BindPasswordFile,
		cfg.NotifyMail.CAFile, cfg.NotifyMail.PasswordFile, cfg.NotifyWebhook.CAFile, cfg.NotifyWebhook.URLFile, cfg.NotifySyslog.CAFile)
}

func checkVisible(unit sandbox.Unit, paths ...string) (err error) {
	for _, path := range paths {
		if path != "" && unit.Hides(path) {
			err = errors.Join(err, fmt.Errorf("the sandbox of controld.service hides %s: move the file to /etc/controld", path))
		}
	}
	return err
}

// OutputPaths rejects paths at which the service cannot keep its data.
func OutputPaths(cfg peer.Config, unit sandbox.Unit) error {
	return errors.Join(checkDirectory("stateDir", cfg.StateDir), checkDirectory("snapshotDirectory", cfg.SnapshotDirectory),
		checkWritable("snapshotDirectory", cfg.SnapshotDirectory, unit), checkWritable("auditLog", cfg.AuditLog, unit),
		checkCustomStateDir(cfg, unit), checkBackupDirectory(cfg, unit))
}

func checkCustomStateDir(cfg peer.Config, unit sandbox.Unit) error {
	if cfg.StateDir == peer.DefaultStateDir { // The unit names it.
		return nil
	}
	return checkWritable("stateDir", cfg.StateDir, unit)
}

// checkBackupDirectory skips the peers that do not have the directory, whose units may differ.
func checkBackupDirectory(cfg peer.Config, unit sandbox.Unit) error {
	if id, err := peer.ReadIdentity(cfg.StateDir); err != nil || id.Name != cfg.BackupDirectory.Peer {
		return nil
	}
	return checkWritable("backupDirectory.path", cfg.BackupDirectory.Path, unit)
}

func checkDirectory(key, path string) error {
	if _, err := os.Stat(path + "/"); errors.Is(err, syscall.ENOTDIR) {
		return fmt.Errorf("%s: %s is not a directory: name a directory, or remove the key", key, path)
	}
	return nil
}

func checkWritable(key, path string, unit sandbox.Unit) error {
	switch {
	case path == "" || path == "none" || path == "-":
	case unit.Hides(path):
		return fmt.Errorf("%s: the sandbox of controld.service hides %s: use a path below %s or /mnt", key, path, peer.DefaultStateDir)
	case unit.IsReadOnly(path):
		return fmt.Errorf("%s: %s is read-only for controld.service: add the directory to ReadWritePaths= in a drop-in, and run `systemctl daemon-reload`", key, path)
	}
	return nil
}
