package health

// Codes of backup sets.
var (
	BackupFailing = define(Definition{
		Code: "backup-failing", Severity: SeverityWarning, Title: "Backups fail or are late", Page: "recover/site-backup.md#solve-problems",
		NextStep: "Correct the cause that `controld backup status` shows, and run `controld backup create`.",
	})
	BackupVolumeLeftOut = define(Definition{
		Code: "backup-volume-left-out", Severity: SeverityWarning, Title: "A volume is missing from the last backup", Page: "recover/site-backup.md#solve-problems",
		NextStep: "Correct the cause that `controld backup status` shows, or annotate the PVC with backup.tripod.dev/exclude=true.",
	})
	VolumeUnprotected = define(Definition{
		Code: "volume-unprotected", Severity: SeverityWarning, Title: "A volume has no recent copy on another host", Page: "recover/site-backup.md#the-default-backup",
		NextStep: "Correct the cause. If the data may be lost, annotate the PVC or its namespace with backup.tripod.dev/exclude=true.",
	})
	BackupHookPending = define(Definition{
		Code: "backup-hook-pending", Severity: SeverityWarning, Title: "A pod's post hook has not run after a backup", Page: "recover/backup-consistency.md#run-commands-before-and-after-the-capture",
		NextStep: "The application may still be locked. Get the hook's container running, or delete the pod.",
	})
	BackupCleanupFailed = define(Definition{
		Code: "backup-cleanup-failed", Severity: SeverityWarning, Title: "A node cannot clean up after a backup or restore", Page: "recover/site-backup.md#solve-problems",
		NextStep: "Correct the cause, and run `systemctl restart noded` on the node.",
	})
	BackupDamaged = define(Definition{
		Code: "backup-damaged", Severity: SeverityWarning, Title: "A backup set is damaged", Page: "recover/site-backup.md#solve-problems",
		NextStep: "Check the destination's disks, run `controld backup create`, and remove the damaged sets with `controld backup delete`.",
	})
	BackupNotVerified = define(Definition{
		Code: "backup-not-verified", Severity: SeverityWarning, Title: "The verification of backups fails or is late", Page: "recover/site-backup.md#solve-problems",
		NextStep: "Run `controld backup verify`.",
	})
	BackupRecoveryKeyOutdated = define(Definition{
		Code: "backup-recovery-key-outdated", Severity: SeverityWarning, Title: "The backups still open with an earlier recovery key", Page: "recover/site-backup.md#solve-problems",
		NextStep: "Run `controld backup init --recovery-key FILE` with the current key.",
	})
	VolumeRestoreFailing = define(Definition{
		Code: "volume-restore-failing", Severity: SeverityWarning, Title: "A volume cannot be restored", Page: "recover/site-backup.md#solve-problems",
		NextStep: "Correct the cause that `controld backup status` shows, or delete the PVC and restore it from another set.",
	})
)
