package sitesections

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/siteconfig/sections"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// directoryChecker leaves a check to the daemon that has the directory, because only that one has its user and its sandbox.
type directoryChecker struct {
	peers  func() []hostclient.Host
	target func(hostclient.Host) hostapi.Target
}

func (c directoryChecker) check(ctx context.Context, dir sections.Directory) (result sections.DirectoryCheck, _ error) {
	peers := c.peers()
	switch i := slices.IndexFunc(peers, func(h hostclient.Host) bool { return h.Name == dir.Peer }); {
	case i < 0:
		result.Problem = fmt.Sprintf("the cluster has no peer %q: join that host, or correct the name", dir.Peer)
	case peers[i].Self:
		result.Problem = writeProblem(dir)
	default:
		return hostapi.Call(ctx, c.target(peers[i]), sections.CheckDirectoryRoute, dir)
	}
	return result, nil
}

func writeProblem(dir sections.Directory) string {
	err := unix.Access(dir.Path+"/", unix.W_OK|unix.X_OK)
	if err == nil {
		return ""
	}
	advice := "mount the disk or create the directory below /mnt, /media or /var/backups, and give it to the user controld"
	if errors.Is(err, unix.EROFS) {
		advice = "use a writable disk below /mnt, /media or /var/backups, or add the directory to ReadWritePaths= of controld.service"
	}
	return fmt.Sprintf("peer %s cannot write to %s (%v): %s", dir.Peer, dir.Path, err, advice)
}
