// Package configured finds the backup destination in a peer's settings.
package configured

import (
	"errors"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/features/backup/destination"
)

// Name returns the place of the configured destination, or sitebackup.OnSite. New credentials do not change it.
func Name(c peer.Config) string {
	switch dir := c.BackupDirectory; {
	case c.BackupS3.Set():
		return destination.S3Name(c.BackupS3)
	case c.BackupSSH.Set():
		return destination.SFTPName(c.BackupSSH)
	case dir.Path != "":
		return dir.Path + " on " + dir.Peer
	}
	return sitebackup.OnSite
}

// Open returns the configured destination, which connects on demand. It treats backupDirectory as a local directory.
func Open(c peer.Config) (sitebackup.ObjectStore, error) {
	switch {
	case c.BackupS3.Set():
		return destination.S3(c.BackupS3), nil
	case c.BackupSSH.Set():
		return destination.SFTP(c.BackupSSH), nil
	case c.BackupDirectory.Path != "":
		return destination.Directory(c.BackupDirectory.Path), nil
	}
	return nil, errors.New("no backup destination is configured: set backupS3, backupSSH or backupDirectory in controld.yaml")
}
