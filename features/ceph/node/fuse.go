package node

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
)

var (
	cephFUSE  = hosttool.Tool{Name: "ceph-fuse", Package: "ceph-fuse"}
	systemctl = hosttool.Tool{Name: "systemctl", Package: "systemd"}
)

// fuseClient is the ceph-fuse process of an attachment, which need not exist.
type fuseClient struct {
	unit, socket string
	connection   mounts.FUSEConnection
}

func (s *attachments) fuseClient(a *attachment) fuseClient {
	return fuseClient{"tripod-ceph-" + a.ID + ".scope", filepath.Join(s.dir, a.ID+".asok"), a.Connection}
}

// mount returns the address of the new client. At a shutdown, its scope stops after the pods and before Ceph's daemons.
func (f fuseClient) mount(ctx context.Context, access cephapi.Access, target string) (address string, _ error) {
	if err := cephFUSE.Find(); err != nil {
		return "", err
	}
	args := append([]string{
		"--scope", "--quiet", "--collect", "--unit=" + f.unit, "--slice=system.slice", "--description=Ceph client for " + access.Path,
		"--property=After=network-online.target remote-fs-pre.target", "--property=Before=noded.service containerd.service", "--property=TimeoutStopSec=20", cephFUSE.Name,
	}, clientOf(access).Options()...)
	// By default, ceph-fuse fails during the failover of a metadata server instead of waiting for it.
	args = append(args, "--fuse-require-active-mds=false", ceph.ACLOption, "--admin-socket="+f.socket, "--log-file=", "--err-to-syslog=true", "--client-fs="+access.FileSystem, "--client-mountpoint="+access.Path, target)
	if _, err := (hosttool.Tool{Name: "systemd-run", Package: "systemd", Input: access.Key}).Run(ctx, args...); err != nil {
		return "", fmt.Errorf("mount the volume with ceph-fuse: %w: see `controld storage`", err)
	}
	status, err := f.status(ctx)
	if err != nil {
		return "", err
	}
	return status.Address, nil
}

type fuseStatus struct {
	Address     string `json:"addr_str"`
	Blocklisted bool
}

// status uses Ceph's admin socket protocol: a JSON command that ends with a NUL, and an answer that begins with its length.
func (f fuseClient) status(ctx context.Context) (status fuseStatus, _ error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", f.socket)
	if err != nil {
		return status, fmt.Errorf("ask ceph-fuse: %w", err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return status, fmt.Errorf("ask ceph-fuse: %w", err)
	}
	if _, err := io.WriteString(conn, `{"prefix": "status"}`+"\x00"); err != nil {
		return status, fmt.Errorf("ask ceph-fuse: %w", err)
	}
	var length uint32
	if err := binary.Read(conn, binary.BigEndian, &length); err != nil {
		return status, fmt.Errorf("ask ceph-fuse: %w", err)
	}
	err = json.NewDecoder(io.LimitReader(conn, int64(length))).Decode(&status)
	return status, err
}

// runs returns true when in doubt.
func (f fuseClient) runs(ctx context.Context) bool {
	out, err := systemctl.Run(ctx, "show", "--property=ActiveState", "--value", f.unit)
	state := strings.TrimSpace(out)
	return err != nil || state != "inactive" && state != "failed"
}

// kill discards what the client has not written. The caller checks the result with runs.
//
// ceph-fuse runs mount as a child process, which inherits /dev/fuse. If that child waits for its killed parent, the kernel
// never closes the connection, and the child and the pods' processes would wait forever.
func (f fuseClient) kill(ctx context.Context) {
	_, _ = systemctl.Run(ctx, "kill", "--signal=KILL", f.unit)
	_ = f.connection.Abort()
}

// fuseConnectionAt returns the zero value if it finds no connection. Killing the client is then all that can be done.
func fuseConnectionAt(mountPoint string) mounts.FUSEConnection {
	table, err := mounts.Table(mountPoint)
	if err != nil || len(table) == 0 || !strings.HasPrefix(table[0].FSType, "fuse") {
		return mounts.FUSEConnection{}
	}
	connection, err := mounts.FUSEConnectionOf(table[0])
	if err != nil {
		return mounts.FUSEConnection{}
	}
	return connection
}

// isDisconnected reports whether a FUSE mount has lost its process, or the cleanup after fencing has aborted it.
//
// It asks in a child process, because nothing can kill a thread that waits for ceph-fuse while Ceph is down.
func isDisconnected(ctx context.Context, mountPoint string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := hosttool.Tool{Name: "stat", Package: "coreutils"}.Run(ctx, "--file-system", "--", mountPoint)
	exit, exited := errors.AsType[*hosttool.ExitError](err)
	return exited && disconnectedMessage.MatchString(exit.Output)
}

// disconnectedMessage matches ENOTCONN and ECONNABORTED.
var disconnectedMessage = regexp.MustCompile(`Transport endpoint is not connected|Software caused connection abort`)
