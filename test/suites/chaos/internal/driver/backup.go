package driver

import "context"

// BackupPeer is the host that has the backup directory and the recovery key.
const BackupPeer = 1

// InitBackups lets the current cluster write to the backup directory. The first call creates the recovery key.
func (d *Driver) InitBackups(ctx context.Context) error {
	return d.RetryShell(ctx, BackupPeer, `key=/root/recovery.key
[ -e $key ] || controld recovery-key --yes --recovery-key-file $key
controld backup init --take-over --recovery-key $key`)
}
