package peer

import (
	"strings"
	"testing"
)

func TestLoadConfig_BackupKeys(t *testing.T) {
	const directory = "backupDirectory: {peer: a, path: /mnt/backup}\n"
	if c, err := load(t, directory+"backupTime: 23:30\nbackupInterval: 0s\n"); err != nil || !c.HasBackupDestination() || c.BackupTime != "23:30" || c.BackupInterval != 0 {
		t.Errorf("got %+v and %v, want a destination, the unquoted time and no schedule", c, err)
	}
	for want, text := range map[string]string{
		"backupDirectory.peer": "backupDirectory: {path: /mnt/backup}",
		"backupDirectory.path": "backupDirectory: {peer: a, path: backup}",
		"backupS3.":            "backupS3: {bucket: b}",
		"backupSSH.":           "backupSSH: {user: u}",
		"set only one":         directory + "backupS3: {endpoint: 'https://s3.example.com', bucket: backups, accessKeyFile: /a, secretKeyFile: /s}",
		"backupInterval":       "backupInterval: 10s",
		"backupVerifyInterval": "backupVerifyInterval: 745h",
		"backupMiBPerSecond":   "backupMiBPerSecond: -1",
		"backupTime":           "backupTime: '25:00'",
		"backupKeep":           "backupKeep: 0",
		"backupKeepDaily":      "backupKeepDaily: -1",
		"backupKeepWeekly":     "backupKeepWeekly: 1001",
		"backupKeepMonthly":    "backupKeepMonthly: -1",
		"backupFreezeTimeout":  "backupFreezeTimeout: 0s",
	} {
		if _, err := load(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", text, err, want)
		}
	}
}
