package destination

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/pkg/sftp"

	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// Status codes from draft-ietf-secsh-filexfer. OpenSSH reports a full disk only as sftpFailure.
const (
	sftpFailure       = 4
	sftpNoSpace       = 14
	sftpQuotaExceeded = 15
)

// nearlyFullBytes allows for the space that other failed uploads have just released.
const nearlyFullBytes = 512 << 20

// sftpFS is the file system of an SFTP server.
type sftpFS struct{ client *sftp.Client }

func (s sftpFS) open(name string) (file, error)        { return s.client.Open(name) }
func (s sftpFS) stat(name string) (fs.FileInfo, error) { return s.client.Stat(name) }
func (s sftpFS) remove(name string) error              { return s.client.Remove(name) }

func (s sftpFS) readDir(name string) ([]fs.FileInfo, error) {
	entries, err := s.client.ReadDir(name)
	if err == nil { // The client can mistake a lost connection for the end of the directory.
		_, err = s.stat(name)
	}
	return entries, err
}

// removeEmptyDir checks the directory first, because some servers remove a directory with its contents.
func (s sftpFS) removeEmptyDir(name string) error {
	if entries, err := s.readDir(name); err != nil || len(entries) > 0 {
		return errors.Join(fs.ErrExist, err)
	}
	return s.client.RemoveDirectory(name)
}

func (s sftpFS) mkdir(name string) error {
	err := s.client.Mkdir(name)
	if err == nil {
		_ = s.client.Chmod(name, 0o700) // Not every server has file modes.
	}
	return err
}

func (s sftpFS) create(name string, r io.Reader) error {
	f, err := s.client.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL)
	if err != nil {
		return err
	}
	_, err = f.ReadFromWithConcurrency(r, 0)
	if _, ok := s.client.HasExtension("fsync@openssh.com"); ok && err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func (s sftpFS) rename(from, to string) error {
	if _, ok := s.client.HasExtension("posix-rename@openssh.com"); ok {
		return s.client.PosixRename(from, to)
	}
	// Standard SFTP cannot replace a file.
	if err := ignoreMissing(s.remove(to)); err != nil {
		return err
	}
	return s.client.Rename(from, to)
}

// syncDir ignores errors, because the protocol does not require that a directory can be opened. OpenSSH allows it.
func (s sftpFS) syncDir(name string) error {
	if dir, err := s.client.Open(name); err == nil {
		_ = dir.Sync()
		dir.Close()
	}
	return nil
}

func (s sftpFS) explain(err error, dir string) error {
	switch status, ok := errors.AsType[*sftp.StatusError](err); {
	case !ok:
	case status.Code == sftpNoSpace, status.Code == sftpQuotaExceeded, status.Code == sftpFailure && s.nearlyFull(dir):
		return fmt.Errorf("%w: %w", sitebackup.ErrFull, err)
	case status.Code == sftpFailure:
		return fmt.Errorf("%w: check the server's disk and the user's quota", err)
	}
	return err
}

func (s sftpFS) nearlyFull(dir string) bool {
	usage, err := s.client.StatVFS(dir)
	return err == nil && (usage.Bavail*usage.Frsize < nearlyFullBytes || usage.Files > 0 && usage.Favail == 0)
}
