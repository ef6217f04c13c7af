package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/cephapi"
)

// kernelClients has a directory for each of the kernel's Ceph clients. Nothing else shows the address of a CephFS client.
const kernelClients = "/sys/kernel/debug/ceph"

// These match the lines of a client's status, such as "instance: client.4123 (3)192.0.2.1:0/12345".
var (
	kernelInstance    = regexp.MustCompile(`(?m)^instance: \S+ \(\d+\)(\S+)$`)
	kernelBlocklisted = regexp.MustCompile(`(?m)^blocklisted: true$`)
)

// hasKernelClient is false without debugfs.
func hasKernelClient(ctx context.Context) bool {
	if !strings.Contains(readAttribute("/proc/filesystems"), "\tceph") {
		if _, err := modprobe.Run(ctx, "ceph"); err != nil {
			return false
		}
	}
	_, err := os.Stat(kernelClients)
	return err == nil
}

// mountWithKernel returns the address of the new client. It does not use mount.ceph, which needs the key in a file.
func (a *attachment) mountWithKernel(access cephapi.Access) (address string, _ error) {
	var monitors []string
	for _, m := range access.Monitors {
		monitors = append(monitors, m.String())
	}
	options := fmt.Sprintf("name=%s,secret=%s,mds_namespace=%s,ms_mode=secure,noshare,mount_timeout=30", access.User, access.Key, access.FileSystem)
	if err := unix.Mount(strings.Join(monitors, ",")+":"+access.Path, a.Target, "ceph", 0, options); err != nil {
		return "", fmt.Errorf("mount the volume: %w: see `controld storage` and `journalctl -k`", err)
	}
	clients, _ := filepath.Glob(kernelClients + "/*")
	for _, dir := range clients {
		if match := kernelInstance.FindStringSubmatch(readAttribute(dir, "status")); match != nil && strings.Contains(readAttribute(dir, "client_options"), "name="+access.User+",") {
			a.DebugDir = dir
			return match[1], nil
		}
	}
	return "", errors.New("the kernel does not show the address of its CephFS client: it must be Linux 5.11 or later")
}

// hasKernelSession reports whether the kernel's client still exists, as it does while it writes after a lazy unmount.
func (a *attachment) hasKernelSession() bool {
	_, err := os.Stat(a.DebugDir)
	return err == nil
}
