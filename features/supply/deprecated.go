package supply

import (
	"context"

	"github.com/opencontainers/go-digest"
)

// ErrChanged is the former name of ErrDigestMismatch.
//
// Deprecated: Use [ErrDigestMismatch].
var ErrChanged = ErrDigestMismatch

// Keeper is the former name of Replicator.
//
// Deprecated: Use [Replicator].
type Keeper = Replicator

// Shelf is the former name of BlobStore.
//
// Deprecated: Use [BlobStore].
type Shelf = BlobStore

// ShelfStatus is the former name of BlobStoreStatus.
//
// Deprecated: Use [BlobStoreStatus].
type ShelfStatus = BlobStoreStatus

// Await is the former name of Retain.
//
// Deprecated: Use [BlobStore.Retain].
func (s *BlobStore) Await(d digest.Digest) (int64, bool) { return s.Retain(d) }

// Give is the former name of PushBlobs.
//
// Deprecated: Use [Client.PushBlobs].
func (c Client) Give(ctx context.Context, blobs map[digest.Digest]int64, open func(digest.Digest) (Content, error)) error {
	return c.PushBlobs(ctx, blobs, open)
}

// Shelf is the former name of BlobStoreStatus.
//
// Deprecated: Use [Client.BlobStoreStatus].
func (c Client) Shelf(ctx context.Context) (s BlobStoreStatus, err error) {
	return c.BlobStoreStatus(ctx)
}

// OpenShelf is the former name of OpenBlobStore.
//
// Deprecated: Use [OpenBlobStore].
func OpenShelf(dir string, limit int64) (*BlobStore, error) { return OpenBlobStore(dir, limit) }

// Own is the former name of LocalStatus.
//
// Deprecated: Use [Replicator.LocalStatus].
func (k *Replicator) Own() BlobStoreStatus { return k.LocalStatus() }

// Spares is the former name of CheckPeerRemoval.
//
// Deprecated: Use [Replicator.CheckPeerRemoval].
func (k *Replicator) Spares(ctx context.Context, peer string) error {
	return k.CheckPeerRemoval(ctx, peer)
}
