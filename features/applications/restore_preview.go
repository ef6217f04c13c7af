package applications

import (
	"cmp"
	"fmt"

	v1 "k8s.io/api/core/v1"
)

// DescribeChangeAfterRestore says what the peers' files will do to an application after a restore, or returns "" if they
// will do nothing. latest is the record before the restore. restored is nil if the snapshot lacks the application.
func DescribeChangeAfterRestore(restored, latest *v1.Secret) string {
	current := decodeRecord(latest)
	if current == nil || current.Stamp == "" || len(current.Holders) == 0 {
		return ""
	}
	installed := cmp.Or(current.Version, "its current manifests")
	if restored == nil {
		const held = "its Jobs and hooks wait for your decision, as `controld applications` shows"
		return fmt.Sprintf("%s: not in the snapshot; installed again at %s; "+held, current.Name, installed)
	}
	old := decodeRecord(restored)
	if old == nil || old.Stamp == current.Stamp && old.isApplied() {
		return ""
	}
	text := fmt.Sprintf("%s: from %s to %s", current.Name, cmp.Or(old.Version, "the snapshot's manifests"), installed)
	for _, job := range readFinishedJobs(restored)[current.Stamp] {
		text += fmt.Sprintf("; the deleted %s does not run again", job)
	}
	return text
}
