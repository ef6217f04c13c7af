package node

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

// fuseConnections is where systemd mounts the kernel's control files of all FUSE mounts.
const fuseConnections = "/sys/fs/fuse/connections"

// fuseConnection names the file that aborts a FUSE mount, which exists as long as any process uses the mount.
//
// ceph-fuse runs mount as a child process, which inherits /dev/fuse. If that child waits for its killed parent, the kernel
// never closes the connection, and the child and the pods' processes wait forever.
type fuseConnection struct {
	AbortFile string `json:"abortFile"`
	// Inode tells the file from that of a later mount, which can get the same name.
	Inode uint64 `json:"inode"`
}

// fuseConnectionAt returns the zero value if it finds no connection.
func fuseConnectionAt(mountPoint string) fuseConnection {
	table, _ := mounts.Table(mountPoint)
	if len(table) == 0 || !strings.HasPrefix(table[0].FSType, "fuse") {
		return fuseConnection{}
	}
	path := fmt.Sprintf("%s/%d/abort", fuseConnections, table[0].Minor)
	var st unix.Stat_t
	if unix.Stat(path, &st) != nil {
		return fuseConnection{}
	}
	return fuseConnection{path, st.Ino}
}

// abort fails all requests of the connection, if it still exists.
func (c fuseConnection) abort() {
	file, err := os.OpenFile(c.AbortFile, os.O_WRONLY, 0)
	if err != nil {
		return
	}
	defer file.Close()
	var st unix.Stat_t
	if unix.Fstat(int(file.Fd()), &st) == nil && st.Ino == c.Inode {
		_, _ = file.WriteString("1") // The caller checks whether the client is gone.
	}
}
