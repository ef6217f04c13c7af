package mounts

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
)

// ErrUnmountTimeout is returned by Unmount if the file system did not respond in time.
var ErrUnmountTimeout = errors.New("the file system did not respond in time")

// umount must not be killed, because it flushes pending writes after the mount has left the mount table.
var umount = hosttool.Tool{Name: "umount", Package: "mount", Leave: true}

// Unmount unmounts the topmost network or block file system on path, which must be spelled as in the mount table. If
// pending writes take longer than wait, the mount is detached anyway, the writes continue in the background, and the
// error is ErrUnmountTimeout.
//
// Use it for the last mount of a file system. That unmount waits in the kernel for the server, so it runs in a child
// process rather than on a thread of this process.
func Unmount(ctx context.Context, path string, wait time.Duration) error {
	before, err := countMounts(path)
	if err != nil || before == 0 {
		return err
	}
	// --internal-only skips umount.nfs, which contacts the server first. --no-canonicalize avoids accessing the path.
	args := []string{"--internal-only", "--no-canonicalize", path}
	timeoutCtx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	_, firstErr := umount.Run(timeoutCtx, args...)
	if firstErr == nil {
		return nil
	}
	var lazyErr error
	if now, err := countMounts(path); err != nil || now >= before {
		// Never use --force, which discards pending writes.
		timeoutCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), wait)
		defer cancel()
		_, lazyErr = umount.Run(timeoutCtx, append([]string{"--lazy"}, args...)...)
	}
	if now, err := countMounts(path); err != nil || now >= before {
		return fmt.Errorf("unmount %s: %w", path, errors.Join(firstErr, lazyErr, err))
	}
	if hosttool.Code(firstErr) > 0 {
		return nil // the first attempt failed because a file was open, not because of a timeout
	}
	return ErrUnmountTimeout
}

// countMounts returns the number of mounts stacked on path, without accessing path.
func countMounts(path string) (int, error) {
	infos, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	if err != nil {
		return 0, fmt.Errorf("read the mount table: %w", err)
	}
	return len(infos), nil
}
