package destination

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/snapshotapi"
)

// flatStallTimeout allows for a server that assembles or syncs a large object.
const flatStallTimeout = 5 * time.Minute

// Flat is a sitebackup.ObjectStore for large objects whose names have no slash. They lie directly in the configured
// directory or below the configured prefix, which other clusters and programs may share. It needs no marker, creates no
// directory, and does not list subdirectories.
type Flat struct {
	store
	removeAbandoned func(context.Context, AbandonedFunc) error
}

// AbandonedFunc reports whether nobody will finish an upload of the named object. written is by the destination's clock.
type AbandonedFunc func(name string, written time.Time) bool

// FlatS3 returns the store in a bucket. setting is the key of c in controld.yaml, for errors.
func FlatS3(c snapshotapi.S3Config, setting string) Flat {
	endpoint, _, _ := strings.Cut(c.Endpoint, "?") // The query may contain a signature.
	b := &s3Backend{config: c, setting: setting, root: c.Prefix, flat: true}
	return newFlat(fmt.Sprintf("the bucket %s of %s", c.Bucket, endpoint), b, b.removeAbandoned)
}

// FlatSFTP returns the store in a server's directory. setting is the key of c in controld.yaml, for errors.
func FlatSFTP(c snapshotapi.SSHConfig, setting string) Flat {
	b := &fileBackend{root: c.Directory, connector: newSFTPPool(c, setting), flat: true}
	return newFlat(fmt.Sprintf("%s@%s:%s", c.User, c.Address, c.Directory), b, b.removeAbandoned)
}

func newFlat(description string, b backend, removeAbandoned func(context.Context, AbandonedFunc) error) Flat {
	f := Flat{store: newStore(description, b), removeAbandoned: removeAbandoned}
	f.stallTimeout = flatStallTimeout
	return f
}

// WithAction returns the same store with errors that begin with action, such as "list the snapshots".
func (f Flat) WithAction(action string) Flat {
	f.action = action
	return f
}

// WithProgress returns the same store, which calls onProgress whenever data has moved.
func (f Flat) WithProgress(onProgress func()) Flat {
	f.onProgress = onProgress
	return f
}

// RemoveAbandoned deletes the remains of the uploads that abandoned selects. Other uploads may be running.
func (f Flat) RemoveAbandoned(ctx context.Context, abandoned AbandonedFunc) error {
	c := f.begin(ctx, "clear", "uploads")
	defer c.end()
	return c.do(func() error { return f.removeAbandoned(c.ctx, abandoned) })
}

// RemovePartial deletes nothing, because an unfinished upload may belong to another writer. Use RemoveAbandoned.
func (Flat) RemovePartial(context.Context) error { return nil }
