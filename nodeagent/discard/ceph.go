package discard

import (
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
)

// The volumes of ceph.tripod.dev have no servers for the packet filter, because Ceph's blocklist shuts their old client out
// before another node gets them. The client must reach Ceph to learn that: nothing else ends the pending requests of RBD.
const (
	// CephDriver is the name of the CSI driver of those volumes.
	CephDriver      = "ceph.tripod.dev"
	cephUserPrefix  = "tripod."
	cephStagingPath = stagingPath + CephDriver + "/"
)

func (h *Host) isStagedByCephDriver(m *mountinfo.Info) bool {
	return slices.ContainsFunc(h.mounts, func(other *mountinfo.Info) bool {
		return deviceOf(other) == deviceOf(m) && strings.Contains(other.Mountpoint, cephStagingPath)
	})
}
