package discard

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// inEachNamespace runs f concurrently in this network namespace and in those whose files match a glob pattern.
func inEachNamespace(pattern string, f func() error) error {
	paths, err := filepath.Glob(pattern)
	errs := make([]error, len(paths))
	var wg sync.WaitGroup
	for i, path := range paths {
		wg.Go(func() { errs[i] = inNamespace(path, f) })
	}
	own := f()
	wg.Wait()
	return errors.Join(append(errs, err, own)...)
}

// inNamespace needs a goroutine of its own, whose thread ends with it if it cannot leave the namespace.
func inNamespace(path string, f func() error) error {
	target, err := os.Open(path)
	if err != nil {
		return err
	}
	defer target.Close()
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer own.Close()
	runtime.LockOSThread()
	switch err = unix.Setns(int(target.Fd()), unix.CLONE_NEWNET); {
	case errors.Is(err, unix.EINVAL): // The namespace is gone, and only its file is left.
		err = nil
	case err != nil:
		err = fmt.Errorf("enter %s: %w", path, err)
	default:
		err = f()
		if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("leave %s: %w", path, err)
		}
	}
	runtime.UnlockOSThread()
	return err
}
