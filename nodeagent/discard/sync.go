package discard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const syncTimeout = 10 * time.Second

// SyncReachable prepares a reset: it writes the cached data of every file system that the packet filter does not block.
// It takes at most ten seconds, and its error names the file systems that had not finished by then.
func SyncReachable(ctx context.Context) error {
	host, err := ReadHost()
	if err != nil {
		return err
	}
	return host.syncEach(ctx, func(dir string) error {
		fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		return errors.Join(unix.Syncfs(fd), unix.Close(fd))
	})
}

// syncEach works on all file systems at once, because sync(2) would stop at the first blocked one.
func (h *Host) syncEach(ctx context.Context, syncfs func(dir string) error) error {
	mountPoints := map[string][]string{}
	for _, m := range h.mounts {
		if m.FSType != "autofs" && m.FSType != "nsfs" && m.FSType != "tmpfs" && m.FSType != "overlay" {
			mountPoints[deviceOf(m)] = append(mountPoints[deviceOf(m)], m.Mountpoint)
		}
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	for _, paths := range mountPoints {
		wg.Go(func() {
			err := withSyncTimeout(ctx, func() (err error) {
				for _, path := range paths { // A mount point may be a file.
					if err = syncfs(path); err == nil {
						break
					}
				}
				return err
			})
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				errs = append(errs, fmt.Errorf("sync %s: %w", paths[0], err))
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// FlushUnmounted returns nil if the pods' network volumes are unmounted and all their data is written. It takes at most
// ten seconds.
func FlushUnmounted(ctx context.Context) error {
	host, err := ReadHost()
	if err != nil {
		return err
	}
	if host.hasFilteredMounts() {
		return errors.New("a network volume is still mounted")
	}
	// sync(2) includes raw devices, and file systems whose unmount has not completed.
	return withSyncTimeout(ctx, func() error { unix.Sync(); return nil })
}

func withSyncTimeout(ctx context.Context, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, syncTimeout)
	defer cancel()
	return abandonAtEnd(ctx, f)
}
