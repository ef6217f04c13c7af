package upkeep

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/api/upkeepapi"
)

const maxDesiredStateSize = 4 << 20

// withDaemonFile calls use with a path that refers to the given file even if the daemon, which owns its directory,
// replaces it meanwhile. It refuses links and files of another type, with which the daemon could make root open any
// file of the host or wait forever.
func withDaemonFile(path string, fileType uint32, use func(path string) error) error {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return err
	}
	if st.Mode&unix.S_IFMT != fileType || st.Nlink > 1 {
		return errors.New("refused a link or a file of the wrong type: check this host for tampering")
	}
	return use(fmt.Sprint("/proc/self/fd/", fd))
}

// WithDaemonSocket calls use with a temporary path of a daemon's Unix socket. It fails if the socket is a link.
func WithDaemonSocket(path string, use func(path string) error) error {
	if err := withDaemonFile(path, unix.S_IFSOCK, use); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// readDesiredState reads the daemon's file. The caller must validate the values.
func readDesiredState(path string) (desired upkeepapi.DesiredState, err error) {
	err = withDaemonFile(path, unix.S_IFREG, func(path string) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		content, err := io.ReadAll(io.LimitReader(f, maxDesiredStateSize+1))
		if err != nil {
			return err
		}
		if len(content) > maxDesiredStateSize {
			return fmt.Errorf("the file is larger than %d MiB", maxDesiredStateSize>>20)
		}
		return json.Unmarshal(content, &desired)
	})
	return desired, err
}
