package snapshot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

// Destination is a place on another machine that keeps copies of snapshots. Errors
// say what failed and name the place.
type Destination interface {
	// Name is short and unique: "s3", "ssh".
	Name() string
	// Put stores a snapshot of size bytes there, and calls moved as bytes go. A copy that is
	// listed is whole.
	Put(ctx context.Context, name string, content io.Reader, size int64, moved func()) error
	// Sweep removes copies that broke off and that nobody will finish, see partial.dead.
	Sweep(ctx context.Context, cluster string, now time.Time) error
	// List returns the snapshots there, in no order; what is not a snapshot is left out.
	List(ctx context.Context) ([]snapshotapi.File, error)
	// Get writes one to w.
	Get(ctx context.Context, name string, w io.Writer) error
	// Look calls f with one of size bytes, for reading a few parts of it.
	Look(ctx context.Context, name string, f func(r io.ReaderAt, size int64) error) error
	// Delete removes one.
	Delete(ctx context.Context, name string) error
}

// partial is what is left of a copy that broke off.
type partial struct {
	name  string // of the snapshot
	began time.Time
}

// dead tells whether nobody will finish a partial copy, when the place's own clock says
// now. A cluster copies one at a time, so any of its own is; now may be zero before that
// clock is known: then others' stay.
func (p partial) dead(cluster string, now time.Time) bool {
	f, ok := ParseName(p.name)
	return ok && (cluster != "" && f.Cluster == cluster || !now.IsZero() && now.Sub(p.began) > partialFileMaxAge)
}

// told tells when it is written to.
type told struct {
	w     io.Writer
	moved func()
}

func (t told) Write(p []byte) (int, error) {
	t.moved()
	return t.w.Write(p)
}

// pruneAt deletes the snapshots at d that the schedule of a cluster has taken, beyond the
// latest keep, but not the one that was copied just now. It returns what is left.
func pruneAt(ctx context.Context, d Destination, owners *Owners, cluster string, keep int, just string) ([]snapshotapi.File, error) {
	all, err := d.List(ctx)
	if err != nil {
		return nil, err
	}
	owners.ResolveAt(ctx, d, all)
	own := filterByCluster(cluster, all)
	var now time.Time // there
	for _, f := range all {
		if f.Stored.After(now) {
			now = f.Stored
		}
	}
	old := surplus(own, keep, just)
	for _, f := range old {
		if err := d.Delete(ctx, f.Name); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(own, func(f snapshotapi.File) bool { return slices.Contains(old, f) }), d.Sweep(ctx, cluster, now)
}

// Fetch makes a snapshot available as a file: ref is a path, the name of one in dir, or
// DESTINATION:NAME, which is copied to a directory of its own below tmp. Call done when
// the file is not needed any more.
func Fetch(ctx context.Context, ref, dir, tmp string, all []Destination) (path string, done func(), err error) {
	where, name, remote := strings.Cut(ref, ":")
	if _, ok := ParseName(name); !remote || !ok || strings.ContainsRune(where, filepath.Separator) {
		if _, ok := ParseName(ref); ok {
			if _, err := os.Stat(ref); errors.Is(err, os.ErrNotExist) {
				ref = filepath.Join(dir, ref)
			}
		}
		if _, err := os.Stat(ref); err != nil {
			return "", nil, fmt.Errorf("there is no snapshot %s (%w): `controld snapshot list` shows them", ref, err)
		}
		return ref, func() {}, nil
	}
	var known []string
	for _, d := range all {
		known = append(known, d.Name())
		if d.Name() != where {
			continue
		}
		into, err := os.MkdirTemp(tmp, tmpPrefix+"*")
		if err != nil {
			return "", nil, fmt.Errorf("create a directory for the snapshot: %w", err)
		}
		done = func() { os.RemoveAll(into) }
		if err := forgotten(tmp, into); err != nil {
			done()
			return "", nil, err
		}
		path = filepath.Join(into, name)
		if err := fetch(ctx, d, name, path, func() {}); err != nil {
			done()
			return "", nil, err
		}
		return path, done, nil
	}
	return "", nil, fmt.Errorf("%s is not a configured destination (available: %s)", where, strings.Join(known, ", "))
}

// forgotten removes what Fetch left below tmp when it was killed: it would take room from
// the store. fresh was made there just now.
func forgotten(tmp, fresh string) error {
	fi, err := os.Stat(fresh)
	if err != nil {
		return fmt.Errorf("create a directory for the snapshot: %w", err)
	}
	return directory{path: tmp}.removePartialFiles(func(_ string, written time.Time) bool { return fi.ModTime().Sub(written) > partialFileMaxAge })
}

// fetch writes a snapshot to a new file, and calls moved as bytes come.
func fetch(ctx context.Context, d Destination, name, path string, moved func()) error {
	return Download(path, func(w io.Writer) error { return d.Get(ctx, name, told{w, moved}) })
}

// Destinations returns the configured places on other machines.
func Destinations(c *peer.Config) []Destination {
	var out []Destination
	if c.SnapshotS3.Set() {
		out = append(out, NewS3(c.SnapshotS3))
	}
	if c.SnapshotSSH.Set() {
		out = append(out, NewSSH(c.SnapshotSSH))
	}
	return out
}
