package restic

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// rootTagPrefix is followed by a rootMetadata as JSON in base64. This is a stored format.
	rootTagPrefix = "tripod-root-1:"
	// supplementTagPrefix replaces it if there is a supplement. Such a snapshot also has an invalid tag with
	// rootTagPrefix, so that a release without supplements fails instead of restoring another tree than was saved.
	supplementTagPrefix = "tripod-root-2:"
	maxTagBytes         = 120 << 10 // Linux limits an argument to 128 KiB.
	maxXattrBytes       = 64 << 10  // Linux limits both a value and the list of names to this size.
)

// metadata describes a file for which a restic snapshot has no entry.
type metadata struct {
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
	Mode uint32 `json:"mode"`
	// Modified is in nanoseconds since the Unix epoch.
	Modified int64   `json:"modified"`
	Xattrs   []xattr `json:"xattrs,omitempty"`
}

// rootMetadata describes the saved directory itself.
type rootMetadata struct {
	metadata
	Empty      bool            `json:"empty,omitempty"`
	Supplement *supplementInfo `json:"supplement,omitempty"`
}

// supplementInfo describes the supplement of a snapshot.
type supplementInfo struct {
	Name      string `json:"name"`
	HasDirs   bool   `json:"hasDirs,omitempty"`
	HasPacked bool   `json:"hasPacked,omitempty"`
	Live      bool   `json:"live,omitempty"`
}

type xattr struct {
	Name  []byte `json:"name"` // A name need not be UTF-8.
	Value []byte `json:"value"`
}

// xattrReader has the buffers for reading extended attributes.
type xattrReader struct{ names, value [maxXattrBytes]byte }

// read returns the wanted attributes of a file. It does not follow a symbolic link at the end of the path.
func (r *xattrReader) read(path string, wanted func(name string) bool) ([]xattr, error) {
	return r.collect(
		func(names []byte) (int, error) { return unix.Llistxattr(path, names) },
		func(name string, value []byte) (int, error) { return unix.Lgetxattr(path, name, value) }, wanted)
}

func (r *xattrReader) readAll(file *os.File) ([]xattr, error) {
	return r.collect(
		func(names []byte) (int, error) { return unix.Flistxattr(int(file.Fd()), names) },
		func(name string, value []byte) (int, error) { return unix.Fgetxattr(int(file.Fd()), name, value) },
		func(string) bool { return true })
}

func (r *xattrReader) collect(list func([]byte) (int, error), get func(string, []byte) (int, error), wanted func(string) bool) ([]xattr, error) {
	length, err := list(r.names[:])
	if errors.Is(err, unix.ENOTSUP) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var all []xattr
	for name := range strings.SplitSeq(string(r.names[:length]), "\x00") {
		if name == "" || !wanted(name) {
			continue
		}
		n, err := get(name, r.value[:])
		if err != nil {
			return nil, err
		}
		all = append(all, xattr{Name: []byte(name), Value: bytes.Clone(r.value[:n])})
	}
	return all, nil
}

func readMetadata(file *os.File) (metadata, error) {
	var stat unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &stat); err != nil {
		return metadata{}, &fs.PathError{Op: "stat", Path: file.Name(), Err: err}
	}
	xattrs, err := new(xattrReader).readAll(file)
	if err != nil {
		return metadata{}, &fs.PathError{Op: "read the extended attributes of", Path: file.Name(), Err: err}
	}
	return metadata{UID: stat.Uid, GID: stat.Gid, Mode: stat.Mode &^ unix.S_IFMT, Modified: stat.Mtim.Nano(), Xattrs: xattrs}, nil
}

func (m rootMetadata) tags() ([]string, error) {
	encoded, err := json.Marshal(m)
	if err != nil {
		return nil, err
	}
	text := base64.StdEncoding.EncodeToString(encoded)
	if len(text) > maxTagBytes {
		return nil, errors.New("the extended attributes of the root directory are too large: remove some, or move them to a subdirectory")
	}
	if m.Supplement != nil {
		return []string{supplementTagPrefix + text, rootTagPrefix + "needs-a-newer-release"}, nil
	}
	return []string{rootTagPrefix + text}, nil
}

func parseRootMetadata(tags []string) (m rootMetadata, found bool, err error) {
	for _, prefix := range []string{supplementTagPrefix, rootTagPrefix} {
		for _, tag := range tags {
			if encoded, ok := strings.CutPrefix(tag, prefix); ok {
				err = json.NewDecoder(base64.NewDecoder(base64.StdEncoding, strings.NewReader(encoded))).Decode(&m)
				return m, true, err
			}
		}
	}
	return m, false, nil
}

// apply sets the mode after the owner and the ACLs, which can change it. Like restic, it skips what only root may set
// when it runs as another user.
func (m metadata) apply(dir string) error {
	errs := []error{os.Chown(dir, int(m.UID), int(m.GID))}
	for _, x := range m.Xattrs {
		errs = append(errs, os.NewSyscallError("setxattr", unix.Setxattr(dir, string(x.Name), x.Value, 0)))
	}
	errs = append(errs, os.NewSyscallError("chmod", unix.Chmod(dir, m.Mode)), os.Chtimes(dir, time.Time{}, time.Unix(0, m.Modified)))
	for _, err := range errs {
		if err != nil && (os.Geteuid() == 0 || !errors.Is(err, os.ErrPermission)) {
			return fmt.Errorf("restore the metadata of %s: %w", dir, err)
		}
	}
	return nil
}
