package intake

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/features/supply/bundle/inventory"
	"github.com/tripod-cluster/tripod/features/supply/bundle/updatebundle"
)

// blobCollector gathers the blobs that an update bundle omits. It copies them to temporary files, so that garbage
// collection cannot remove one before the batch is added.
type blobCollector struct {
	batch  *Batch
	wanted map[digest.Digest]int64 // the sizes of the blobs that have not been found yet
	found  map[digest.Digest]archive.File
}

// collect moves every available blob from wanted to found. A blob that does not exist is not an error.
func (c blobCollector) collect(ctx context.Context, available inventory.Inventory) error {
	for sum := range c.wanted {
		f, err := c.open(ctx, &c.batch.Opened, sum)
		if errors.Is(err, errNoSuchBlob) {
			continue
		}
		if err != nil {
			return err
		}
		c.found[sum] = f
		delete(c.wanted, sum)
	}
	// An application's images enter the supply only when its package is installed. An operator who replays bundles after
	// a disaster must not have to install each old version to get its layers.
	for _, item := range available.Items {
		if len(c.wanted) == 0 || item.Kind != inventory.Application || item.Incomplete {
			continue
		}
		for sum := range item.Blobs {
			if err := c.searchPackage(ctx, sum); err != nil && !errors.Is(err, updatebundle.ErrXZ) {
				return fmt.Errorf("search %s for image layers: %w", item.Name, err)
			}
		}
	}
	return nil
}

// errNoSuchBlob reports that neither the batch nor the supply has a blob.
var errNoSuchBlob = errors.New("the supply does not have the blob")

// open returns a blob from the batch, or else a verified copy from the supply that is valid until o is closed.
func (c blobCollector) open(ctx context.Context, o *archive.Opened, sum digest.Digest) (archive.File, error) {
	if f, ok := c.batch.Blobs[sum]; ok {
		return f, nil
	}
	content, err := c.batch.Supply.Blob(ctx, sum)
	if errors.Is(err, fs.ErrNotExist) {
		return archive.File{}, errNoSuchBlob
	}
	if err != nil {
		return archive.File{}, fmt.Errorf("read blob %s from the supply: %w", sum, err)
	}
	defer content.Close()
	verifier := sum.Verifier()
	f, err := o.Spool(io.TeeReader(content, verifier))
	// A peer cuts off the download of a corrupt blob, and then fetches it from another peer.
	if errors.Is(err, io.ErrUnexpectedEOF) || err == nil && !verifier.Verified() {
		err = fmt.Errorf("%w: run this command again", supply.ErrDigestMismatch)
	}
	if err != nil {
		return f, fmt.Errorf("copy blob %s from the supply: %w", sum, err)
	}
	return f, nil
}

// searchPackage collects the wanted blobs from the image archives in an application package.
func (c blobCollector) searchPackage(ctx context.Context, sum digest.Digest) error {
	temporary := archive.Opened{Reserve: c.batch.Reserve, Limit: c.batch.Limit}
	defer temporary.Close()
	deb, err := c.open(ctx, &temporary, sum)
	if err != nil {
		return err
	}
	files, err := updatebundle.PackageFiles(&temporary, deb)
	if err != nil {
		return err
	}
	for _, f := range files {
		ranges, err := updatebundle.NewFinder(c.wanted).Find(f)
		if err != nil {
			return err
		}
		for _, r := range ranges {
			if c.found[r.Digest], err = c.batch.Spool(io.NewSectionReader(f, r.Offset, r.Size)); err != nil {
				return err
			}
			delete(c.wanted, r.Digest)
		}
	}
	return nil
}
