package discard

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
)

// lastFUSEScan keeps the result of the search through all open files until the FUSE mounts change.
var lastFUSEScan struct {
	sync.Mutex
	mounts   string
	bypasses bool
}

func isFUSE(m *mountinfo.Info) bool {
	return m.FSType == "fuse" || strings.HasPrefix(m.FSType, "fuse.")
}

// fuseBypassesFilter reports whether any FUSE daemon uses RDMA or the network of a pod, which may be exempt. Not every
// kernel shows which daemon serves a mount, so the answer holds for all FUSE volumes of the host.
func (h *Host) fuseBypassesFilter() bool {
	mounts := h.procfs
	for _, m := range h.mounts {
		if isFUSE(m) {
			mounts += fmt.Sprintf(" %d:%d", m.ID, h.instance(deviceOf(m)))
		}
	}
	lastFUSEScan.Lock()
	defer lastFUSEScan.Unlock()
	if lastFUSEScan.mounts != mounts {
		bypasses, err := h.scanFUSEDaemons()
		if err != nil {
			return true
		}
		lastFUSEScan.mounts, lastFUSEScan.bypasses = mounts, bypasses
	}
	return lastFUSEScan.bypasses
}

// scanFUSEDaemons ignores errors about a single process, which root gets when that process exits.
func (h *Host) scanFUSEDaemons() (bypasses bool, _ error) {
	hostNetwork, err := os.Readlink(h.procfs + "/thread-self/ns/net")
	if err != nil {
		return false, err
	}
	processes, err := filepath.Glob(h.procfs + "/[0-9]*")
	for _, process := range processes {
		var fuse, rdma bool
		files, _ := os.ReadDir(process + "/fd")
		for _, file := range files {
			target, _ := os.Readlink(process + "/fd/" + file.Name())
			fuse, rdma = fuse || strings.HasSuffix(target, "/dev/fuse"), rdma || strings.Contains(target, "/dev/infiniband/")
		}
		if network, err := os.Readlink(process + "/ns/net"); fuse && err == nil && (rdma || network != hostNetwork) {
			return true, nil
		}
	}
	return false, err
}
