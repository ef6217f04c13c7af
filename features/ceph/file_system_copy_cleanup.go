package ceph

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"syscall"
)

// copyClientPrefix has a key PARTIAL/ADDRESS while copyScript has a session at the metadata servers.
const copyClientPrefix = "tripod/copies/"

// copiesInProgress has the names of the partial subvolumes that this process is filling.
var copiesInProgress sync.Map

var partialSubvolumeName = regexp.MustCompile(`^[-a-z0-9]+\.` + partialPrefix + `[a-z0-9]+$`)

// partialSubvolumePrefix begins the names of a volume's unfinished copies. Each attempt has its own subvolume, which gets
// the volume's name when it is complete. No volume has a dot in its name.
func partialSubvolumePrefix(volume string) string { return volume + "." + partialPrefix }

// RemoveAbandonedCopies removes the unfinished copies that this process is not making, and ends their sessions. A copy that
// another process is making fails, so only the leader should call it.
func (f FileSystem) RemoveAbandonedCopies(ctx context.Context) error {
	return f.removeUnfinishedCopies(ctx, func(name string) bool {
		_, inProgress := copiesInProgress.Load(name)
		return !inProgress && partialSubvolumeName.MatchString(name)
	})
}

func (f FileSystem) removeUnfinishedCopiesOf(ctx context.Context, volume string) error {
	return f.removeUnfinishedCopies(ctx, func(name string) bool { return strings.HasPrefix(name, partialSubvolumePrefix(volume)) })
}

func (f FileSystem) removeUnfinishedCopies(ctx context.Context, match func(subvolume string) bool) error {
	if err := f.endCopySessions(ctx, match); err != nil { // The manager would wait for those sessions.
		return err
	}
	all, err := query[[]struct{ Name string }](ctx, f.Client, "ceph", "fs", "subvolume", "ls", f.Name, "--group_name="+subvolumeGroup)
	if err := except(syscall.ENOENT, err); err != nil { // The group is created with the first volume.
		return fmt.Errorf("look for unfinished copies: %w", err)
	}
	for _, s := range all {
		if !match(s.Name) {
			continue
		}
		if err := f.Client.ceph(ctx, f.command("subvolume rm", s.Name, "--force")...); err != nil {
			return fmt.Errorf("remove the unfinished copy %s: %w", s.Name, err)
		}
	}
	return nil
}

// endCopySessions puts the clients of matching copies on the blocklist, which needs only the monitors. A metadata server
// would otherwise wait for a killed client: for a minute if another needs its files, and for 45 seconds after a failover.
func (f FileSystem) endCopySessions(ctx context.Context, match func(subvolume string) bool) error {
	keys, err := f.Client.dumpKeys(ctx, copyClientPrefix)
	if err != nil {
		return fmt.Errorf("list the clients of unfinished copies: %w", err)
	}
	for key := range keys {
		name, address, _ := strings.Cut(strings.TrimPrefix(key, copyClientPrefix), "/")
		if !match(name) || !isClientAddress(address) {
			continue
		}
		if err := f.Client.blockFor(ctx, clientRecord{Attachment{Node: "a peer"}, address}, sessionExpiry); err != nil {
			return err
		}
		if err := f.Client.ceph(ctx, "config-key", "rm", key); err != nil {
			return fmt.Errorf("remove the record of the unfinished copy %s: %w", name, err)
		}
	}
	return nil
}
