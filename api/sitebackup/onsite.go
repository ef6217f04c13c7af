package sitebackup

import (
	"errors"
	"os"
	"path/filepath"
)

// OnSite names the destination of a site that has configured none. Two of its hosts hold a copy of it each.
const OnSite = "this site's own hosts"

// OnSiteDir is the directory below a daemon's state directory that holds a host's copy.
const OnSiteDir = "backups"

// HasOnSiteCopy reports whether a daemon's state directory holds a copy.
func HasOnSiteCopy(stateDir string) bool {
	_, err := os.Stat(filepath.Join(stateDir, OnSiteDir, RootDir, MarkerObject))
	return err == nil
}

// ErrNoOnSiteBackups means that no host has a copy, and that none had one before.
var ErrNoOnSiteBackups = errors.New("the site has no backups yet: `controld backup create` makes one, and `controld volume trash` lists recently deleted volumes")

// DiskSpace describes a file system. Its bytes that are reserved for root are in neither field.
type DiskSpace struct {
	UsedBytes      int64 `json:"usedBytes"`
	AvailableBytes int64 `json:"availableBytes"`
}

// SpareBytes is what the on-site backups leave available: a fifth of the disk, and at least 1 GiB. That is more than the
// default eviction thresholds.
func (s DiskSpace) SpareBytes() int64 { return max((s.UsedBytes+s.AvailableBytes)/5, 1<<30) }

// Limit returns the size to which a copy may grow that has ownBytes now: half of the space that would be available
// without it, unless that leaves less than SpareBytes.
func (s DiskSpace) Limit(ownBytes int64) int64 {
	free := s.AvailableBytes + ownBytes
	return max(min(free/2, free-s.SpareBytes()), 0)
}

// CopyStatus describes one host's copy of the on-site backups.
type CopyStatus struct {
	Host string `json:"host"`
	// IsWorker is set if noded holds the copy, and not controld.
	IsWorker   bool   `json:"isWorker,omitempty"`
	NewestSet  string `json:"newestSet,omitempty"`
	Bytes      int64  `json:"bytes"`
	LimitBytes int64  `json:"limitBytes"`
	// Error is set, and the other findings are not, if the copy cannot be read.
	Error string `json:"error,omitempty"`
}
