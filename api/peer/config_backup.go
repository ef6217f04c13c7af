package peer

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"
)

// BackupDirectory is a backup destination on one peer, such as a removable disk.
type BackupDirectory struct {
	// Peer is the name of the peer that has the directory.
	Peer string `json:"peer,omitempty"`
	// Path is an existing directory that the user controld owns. Below /mnt, /media or /var/backups, it needs no drop-in.
	Path string `json:"path,omitempty"`
}

// HasBackupDestination reports whether backup sets are configured.
func (c *Config) HasBackupDestination() bool { return c.countBackupDestinations() > 0 }

func (c *Config) countBackupDestinations() (n int) {
	for _, set := range []bool{c.BackupS3.Set(), c.BackupSSH.Set(), c.BackupDirectory != BackupDirectory{}} {
		if set {
			n++
		}
	}
	return n
}

func (c *Config) validateBackups() error {
	if err := c.BackupS3.Validate(); err != nil {
		return fmt.Errorf("backupS3.%w", err)
	}
	if err := c.BackupSSH.Validate(); err != nil {
		return fmt.Errorf("backupSSH.%w", err)
	}
	badInterval := func(d Duration) bool { return d != 0 && (d < Duration(time.Minute) || d > Duration(744*time.Hour)) }
	switch dir, freeze := c.BackupDirectory, time.Duration(c.BackupFreezeTimeout); {
	case c.countBackupDestinations() > 1:
		return errors.New("backupS3, backupSSH and backupDirectory: set only one of them")
	case dir.Path != "" && dir.Peer == "":
		return errors.New("backupDirectory.peer: the name of the peer that has the directory is required")
	case dir.Peer != "" && !filepath.IsAbs(dir.Path):
		return fmt.Errorf("backupDirectory.path: %q is not an absolute path", dir.Path)
	case badInterval(c.BackupInterval):
		return fmt.Errorf("backupInterval: %v is out of range (1m to 744h, or 0s for none)", time.Duration(c.BackupInterval))
	case badInterval(c.BackupVerifyInterval):
		return fmt.Errorf("backupVerifyInterval: %v is out of range (1m to 744h, or 0s for none)", time.Duration(c.BackupVerifyInterval))
	case c.BackupMiBPerSecond < 0 || c.BackupMiBPerSecond > 100000:
		return fmt.Errorf("backupMiBPerSecond: %d is out of range (1 to 100000, or 0 for no limit)", c.BackupMiBPerSecond)
	case c.BackupKeepDaily < 0 || c.BackupKeepDaily > 1000:
		return fmt.Errorf("backupKeepDaily: %d is out of range (0 to 1000)", c.BackupKeepDaily)
	case c.BackupKeepWeekly < 0 || c.BackupKeepWeekly > 1000:
		return fmt.Errorf("backupKeepWeekly: %d is out of range (0 to 1000)", c.BackupKeepWeekly)
	case c.BackupKeepMonthly < 0 || c.BackupKeepMonthly > 1000:
		return fmt.Errorf("backupKeepMonthly: %d is out of range (0 to 1000)", c.BackupKeepMonthly)
	case !c.HasBackupDestination() && c.BackupKeep == 0 && freeze == 0: // A Config that a program built without them stays valid.
	case c.BackupKeep < 1 || c.BackupKeep > 1000:
		return fmt.Errorf("backupKeep: %d is out of range (1 to 1000)", c.BackupKeep)
	case freeze < time.Second || freeze > 10*time.Minute:
		return fmt.Errorf("backupFreezeTimeout: %v is out of range (1s to 10m)", freeze)
	}
	if _, err := time.Parse("15:04", c.BackupTime); c.BackupTime != "" && err != nil {
		return fmt.Errorf("backupTime: %q is not a time of day such as \"02:00\"", c.BackupTime)
	}
	return nil
}
