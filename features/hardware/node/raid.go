package node

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// raidArray is an array of the md driver, as Documentation/admin-guide/md.rst of Linux describes it. procfs's Mdraids is
// not used, because it fails for all arrays while one waits for its check, and on kernels without the attribute uuid.
type raidArray struct {
	name, level, state, metadata string
	disks, missing               int64
	// action and progress are the attributes sync_action and sync_completed.
	action, progress string
	// These describe the members.
	working, faulty, spare []string
}

func raidWarnings(sysfs string) (warnings []health.Warning) {
	for _, dir := range glob(sysfs, "block/md*/md") {
		array := readArray(dir)
		if code, problem := array.problem(); code != "" {
			warnings = append(warnings, health.Newf(code, "", "the RAID array /dev/%s %s", array.name, problem).WithSubject(array.name))
		}
	}
	return warnings
}

func readArray(dir string) raidArray {
	a := raidArray{
		name: filepath.Base(filepath.Dir(dir)), level: attribute(dir, "level"), state: attribute(dir, "array_state"),
		metadata: attribute(dir, "metadata_version"), action: attribute(dir, "sync_action"), progress: attribute(dir, "sync_completed"),
		disks: leadingNumber(attribute(dir, "raid_disks")), missing: leadingNumber(attribute(dir, "degraded")),
	}
	for _, member := range glob(dir, "dev-*") {
		switch flags := strings.Split(attribute(member, "state"), ","); {
		case slices.Contains(flags, "faulty"):
			a.faulty = append(a.faulty, describeMember(member))
		case slices.Contains(flags, "in_sync"):
			a.working = append(a.working, describeMember(member))
		case slices.Contains(flags, "spare"): // A member is also a spare while it is rebuilt.
			a.spare = append(a.spare, describeMember(member))
		}
	}
	return a
}

func describeMember(dir string) string {
	name := strings.TrimPrefix(filepath.Base(dir), "dev-")
	block, err := filepath.EvalSymlinks(filepath.Join(dir, "block"))
	if err != nil { // The disk has been unplugged.
		return identity{}.describe(name)
	}
	if attribute(block, "partition") != "" {
		block = filepath.Dir(block)
	}
	return readIdentity(filepath.Join(block, "device")).describe(name)
}

// problem returns no code for a healthy array. A check, a repair and a resync of a complete array are no problems.
func (a raidArray) problem() (health.Code, string) {
	failed := listMembers("failed", a.faulty)
	switch {
	case a.state == "inactive":
		members := slices.Concat(a.working, a.spare, a.faulty)
		// A container of the firmware's RAID formats is never active. The arrays in it have metadata such as external:/md127/0.
		if len(members) == 0 || a.metadata == "external:imsm" || a.metadata == "external:ddf" {
			return "", ""
		}
		return health.RAIDInactive, "is inactive, so its data is unavailable" + listMembers("present", members)
	case a.state == "broken" || a.missing > a.mostMissing():
		return health.RAIDFailed, "has failed" + failed + listMembers("working", a.working)
	case a.missing > 0 && a.action == "recover" && len(a.spare) > 0:
		return health.RAIDRebuilding, fmt.Sprintf("is rebuilding %d of its %d disks%s%s", a.missing, a.disks, a.percentDone(), failed)
	case a.missing > 0:
		return health.RAIDDegraded, fmt.Sprintf("lacks %d of its %d disks%s%s", a.missing, a.disks, failed, listMembers("working", a.working))
	case len(a.faulty) > 0:
		return health.RAIDMemberFailed, "is complete, but has lost a disk" + failed
	}
	return "", ""
}

// mostMissing returns how many disks the array can lack. For RAID 10, that is only an upper bound.
func (a raidArray) mostMissing() int64 {
	switch a.level {
	case "raid4", "raid5":
		return 1
	case "raid6":
		return 2
	}
	return max(0, a.disks-1)
}

func (a raidArray) percentDone() string {
	done, total, _ := strings.Cut(a.progress, " / ")
	if sectors := leadingNumber(total); sectors > 0 { // Otherwise it is "delayed" or "none".
		return fmt.Sprintf(" (%d%% done)", 100*leadingNumber(done)/sectors)
	}
	return ""
}

func listMembers(label string, members []string) string {
	if len(members) == 0 {
		return ""
	}
	return "; " + label + ": " + strings.Join(members, ", ")
}
