package upkeep

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

const (
	// aptStampsFile records the state of apt's files and of os-release after an Agent has configured apt. Both daemons
	// share it, so that they do not keep undoing each other's changes while their desired states differ.
	aptStampsFile = aptConfigDir + "/stamps.json"
	// aptCheckInterval is the time between two checks for changes to those files.
	aptCheckInterval = 30 * time.Second
)

// fileStamp returns a string that changes when a file does. It does not use the content, because controld cannot read
// the password files.
func (p Place) fileStamp(path string) string {
	fi, err := os.Stat(filepath.Join(p.Root, path))
	if err != nil {
		return ""
	}
	return fmt.Sprint(fi.Size(), fi.ModTime().UnixNano())
}

// writeAptConfig configures apt, and records the result for aptConfigDrifted.
func (p Place) writeAptConfig(config *upkeepapi.Apt) error {
	stamps := map[string]string{}
	for _, path := range []string{"/etc/os-release", "/usr/lib/os-release", PeerAuthFile} {
		stamps[path] = p.fileStamp(path)
	}
	if err := writeApt(*config, p.Root); err != nil {
		return err
	}
	for _, f := range aptFiles(*config, commonSuite) { // the paths are the same for every suite
		stamps[f.Path] = p.fileStamp(f.Path)
	}
	return writeJSON(filepath.Join(p.Root, aptStampsFile), stamps, 0o644)
}

// aptConfigDrifted reports whether apt's files or the host's release may have changed since writeAptConfig.
func (p Place) aptConfigDrifted() bool {
	var stamps map[string]string
	if readJSON(filepath.Join(p.Root, aptStampsFile), &stamps) != nil {
		return true
	}
	for path, stamp := range stamps {
		if p.fileStamp(path) != stamp {
			return true
		}
	}
	return false
}
