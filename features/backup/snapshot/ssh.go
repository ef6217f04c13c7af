package snapshot

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/pkg/sftp"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/features/backup/storageclient"
)

// SSH is a Destination.
type SSH struct{ cfg snapshotapi.SSHConfig }

// NewSSH returns the destination; see SSHConfig.Validate.
func NewSSH(c snapshotapi.SSHConfig) *SSH { return &SSH{cfg: c} }

// Name is "ssh".
func (s *SSH) Name() string { return "ssh" }

// do runs f with a connection, which ends with ctx, and names the place in its error.
func (s *SSH) do(ctx context.Context, what string, f func(c *sftp.Client) error) error {
	err := s.connected(ctx, f)
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return fmt.Errorf("%s at %s@%s:%s: %w", what, s.cfg.User, s.cfg.Address, s.cfg.Directory, err)
	}
	return nil
}

func (s *SSH) connected(ctx context.Context, f func(c *sftp.Client) error) error {
	files, conn, err := storageclient.SSH(s.cfg).Dial(ctx, "snapshotSSH")
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	return f(files)
}

// Put uploads a file under another name, flushes it where the server can, and renames it.
func (s *SSH) Put(ctx context.Context, local string, moved func()) error {
	return s.do(ctx, "store a snapshot", func(c *sftp.Client) error {
		in, err := os.Open(local)
		if err != nil {
			return err
		}
		defer in.Close()
		name := filepath.Base(local)
		// A peer that does not know yet that it leads no more may send one as well: each has
		// a name of its own.
		tmp := path.Join(s.cfg.Directory, tmpPrefix+name+"."+rand.Text()[:8])
		final := path.Join(s.cfg.Directory, name)
		if err := s.send(c, counted{in, moved}, tmp); err != nil {
			return errors.Join(err, gone(c.Remove(tmp))) // its bytes may be what fills the disk there
		}
		if err := rename(c, tmp, final); err != nil {
			return errors.Join(fmt.Errorf("rename the copy: %w", err), gone(c.Remove(tmp)))
		}
		return nil
	})
}

// gone leaves out the error of removing what could not be removed, as the connection
// broke: the next copy removes it.
func gone(err error) error {
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, sftp.ErrSSHFxConnectionLost) || errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// counted is a file that tells when it is read. It has a size, by which requests go side
// by side.
type counted struct {
	*os.File
	moved func()
}

func (c counted) Read(p []byte) (int, error) {
	c.moved()
	return c.File.Read(p)
}

// send writes a file and flushes it.
func (s *SSH) send(c *sftp.Client, in counted, to string) error {
	fi, err := in.Stat()
	if err != nil {
		return err
	}
	out, err := c.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY)
	if err != nil {
		return err
	}
	n, err := out.ReadFrom(in)
	if _, ok := c.HasExtension("fsync@openssh.com"); ok && err == nil {
		err = out.Sync()
	}
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	if n != fi.Size() {
		return fmt.Errorf("%d of %d bytes were stored", n, fi.Size())
	}
	return nil
}

// rename takes the place of a file that is there. Servers without OpenSSH's extension do
// not, so that it goes before: it is the same snapshot, of a copy whose end nobody heard.
func rename(c *sftp.Client, from, to string) error {
	if _, ok := c.HasExtension("posix-rename@openssh.com"); ok {
		return c.PosixRename(from, to)
	}
	if err := c.Remove(to); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return c.Rename(from, to)
}

// Sweep removes the files that nobody will finish.
func (s *SSH) Sweep(ctx context.Context, cluster string, now time.Time) error {
	return s.do(ctx, "remove unfinished copies", func(c *sftp.Client) error {
		ents, err := c.ReadDirContext(ctx, s.cfg.Directory)
		if err != nil {
			return err
		}
		for _, e := range ents {
			name, ok := strings.CutPrefix(e.Name(), tmpPrefix)
			if at := strings.LastIndex(name, ".db"); at >= 0 {
				name = name[:at+len(".db")] // behind it is what tells it from others
			}
			if !ok || !e.Mode().IsRegular() || !(partial{name, e.ModTime()}).dead(cluster, now) {
				continue
			}
			if err := c.Remove(path.Join(s.cfg.Directory, e.Name())); err != nil && !errors.Is(err, os.ErrNotExist) {
				return fmt.Errorf("%s: %w", e.Name(), err)
			}
		}
		return nil
	})
}

// List returns the snapshots in the directory.
func (s *SSH) List(ctx context.Context) (out []snapshotapi.File, err error) {
	err = s.do(ctx, "list the snapshots", func(c *sftp.Client) error {
		ents, err := c.ReadDirContext(ctx, s.cfg.Directory)
		for _, e := range ents {
			if f, ok := ParseName(e.Name()); ok && e.Mode().IsRegular() {
				f.Bytes, f.Stored = e.Size(), e.ModTime()
				out = append(out, f)
			}
		}
		return err
	})
	return out, err
}

// Get downloads a file.
func (s *SSH) Get(ctx context.Context, name string, w io.Writer) error {
	return s.do(ctx, "fetch the snapshot "+name, func(c *sftp.Client) error {
		in, err := c.Open(path.Join(s.cfg.Directory, name))
		if err != nil {
			return err
		}
		defer in.Close()
		_, err = in.WriteTo(w)
		return err
	})
}

// Look reads parts of a file.
func (s *SSH) Look(ctx context.Context, name string, f func(r io.ReaderAt, size int64) error) error {
	return s.do(ctx, "read the snapshot "+name, func(c *sftp.Client) error {
		in, err := c.Open(path.Join(s.cfg.Directory, name))
		if err != nil {
			return err
		}
		defer in.Close()
		fi, err := in.Stat()
		if err != nil {
			return err
		}
		return f(in, fi.Size())
	})
}

// Delete removes a file.
func (s *SSH) Delete(ctx context.Context, name string) error {
	return s.do(ctx, "delete the snapshot "+name, func(c *sftp.Client) error { return c.Remove(path.Join(s.cfg.Directory, name)) })
}
