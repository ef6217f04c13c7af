package upgrade

import (
	"fmt"
	"maps"
	"regexp"
	"slices"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/records"
)

// backupKey matches the same keys as packaging/deb/check-downgrade, which checks the file of every peer.
var backupKey = regexp.MustCompile(`(?im)^[^#\n]*\bbackup(S3|SSH|Directory|Interval|Time|Keep|VerifyInterval|FreezeTimeout|MiBPerSecond)["' ]*:`)

// checkBackupsUnused returns an error if a PVC waits for a restore, or if this peer's configuration has backup keys. It
// reads the file, so that the operator need not restart controld after an edit.
func (k *Coordinator) checkBackupsUnused() error {
	restores, err := records.List[sitebackup.Restore](k.Records, sitebackup.RestoresPrefix)
	if err != nil {
		return fmt.Errorf("the volume restores cannot be read: %w", err)
	}
	if keys := slices.Sorted(maps.Keys(restores)); len(keys) > 0 { // This comes first, because a restore needs the configuration.
		return fmt.Errorf("PVC %s has yet to be restored: finish the restores in `controld backup status`, or delete their PVCs", restores[keys[0]].Key())
	}
	if config, _ := inputlimit.File.ReadFile(k.ConfigFile); backupKey.Match(config) { // The file is optional.
		return fmt.Errorf(`would not start: on every peer, remove the keys that start with "backup" from %s`, k.ConfigFile)
	}
	return nil
}

// refuseReleaseWithoutBackups returns an error if the plan would install a release that predates backups while they are in use.
func (k *Coordinator) refuseReleaseWithoutBackups(p Plan) error {
	inUse := k.checkBackupsUnused()
	if inUse == nil {
		return nil
	}
	catalog, err := k.Supply.Catalog()
	if err != nil {
		return err
	}
	for _, version := range p.versionsToInstall() {
		if !backupFormat.readableBy(catalog, version, 1) {
			return fmt.Errorf("version %s does not support backups, and %w", version, inUse)
		}
	}
	return nil
}
