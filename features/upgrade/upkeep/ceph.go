package upkeep

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var cephDaemonPackages = []string{"ceph-mon", "ceph-mgr", "ceph-mds", "ceph-osd"}

// majorVersion returns the first number of a Debian version, without the epoch.
func majorVersion(version string) string {
	major, _, _ := strings.Cut(version[strings.Index(version, ":")+1:], ".")
	return major
}

// hasCephDaemon reports whether the host has a data directory of a package's daemon, or whether that is unknown.
func hasCephDaemon(root, packageName string) bool {
	entries, err := os.ReadDir(filepath.Join(root, "/var/lib/ceph", strings.TrimPrefix(packageName, "ceph-")))
	return len(entries) > 0 || err != nil && !errors.Is(err, fs.ErrNotExist)
}

// checkKeepsCephRelease refuses a new major version of Ceph's daemons. They must be restarted in a fixed order across all
// hosts, and they convert their data, so that a rollback would not work.
func (c *packageChange) checkKeepsCephRelease(root string) error {
	if !slices.ContainsFunc(cephDaemonPackages, func(name string) bool { return hasCephDaemon(root, name) }) {
		return nil
	}
	for _, name := range cephDaemonPackages {
		if from, to := majorVersion(c.Before[name]), majorVersion(c.To[name]); from != to {
			return fmt.Errorf("the upgrade would change %s from Ceph %s to %s, which cannot be rolled back: install Ceph's packages with apt on all of its hosts, "+
				"restart the monitors, managers, OSDs and metadata servers in that order, and then repeat this upgrade (see docs/storage/ceph-operations.md)", name, from, to)
		}
	}
	return nil
}
