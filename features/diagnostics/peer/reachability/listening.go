package reachability

import (
	"context"
	"errors"
	"net"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
)

// synTimeout allows for one lost SYN. The kernel enforces it, because a timer in a process that is short of CPU time can
// expire although the host has answered.
const synTimeout = 2500 * time.Millisecond

// localErrors say nothing about the other host.
var localErrors = []error{unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.ENOBUFS}

// MayBeRunning returns false if the node has no kubelet port, or if its host refuses or ignores a connection to it.
func MayBeRunning(ctx context.Context, node *corev1.Node) bool {
	address := kubeletAddress(node)
	return address != "" && mayBeListening(ctx, address)
}

func mayBeListening(ctx context.Context, address string) bool {
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			// Without the option, the kernel only takes longer to give up.
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(synTimeout.Milliseconds()))
		})
	}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return ctx.Err() != nil || slices.ContainsFunc(localErrors, func(local error) bool { return errors.Is(err, local) })
	}
	_ = conn.Close() // Nothing was sent.
	return true
}
