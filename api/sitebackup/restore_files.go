package sitebackup

// A restore creates these directories in a peer's state directory. No daemon reads them, and a reset removes them.
const (
	RestoredHostsDir        = "restored-hosts"
	RestoredApplicationsDir = "restored-applications"
	// RestoreWorkDirPrefix begins the name of a running command's temporary directory.
	RestoreWorkDirPrefix = ".restore-"
)
