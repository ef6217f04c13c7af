// Package relist lets an informer whose watch has expired list again without receiving the objects that it already has.
//
// The informer sends the highest revision in its cache. The peer omits the initial events of objects that were last written
// at or before it, and lists their fingerprints in the bookmark that ends the initial events. The informer takes exactly
// those objects from its cache, so the result equals a full list. If it lacks one, as after a restore, it discards the
// result and requests a full list. A peer that ignores the header sends all objects.
package relist

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"net/http"
	"strconv"
)

const (
	// Header carries the highest revision in the informer's cache, in decimal.
	Header = "Tripod-Cached-Revision"
	// Annotation carries the concatenated fingerprints in base64.
	Annotation = "tripod.dev/omitted-objects"
	// MaxOmitted keeps the bookmark below client-go's limit on the size of an event. Further objects are sent.
	MaxOmitted = 500_000

	fingerprintBytes = 12
)

// Fingerprint identifies one version of an object.
type Fingerprint [fingerprintBytes]byte

// FingerprintOf takes a key of the form NAMESPACE/NAME or NAME, and the revision of the object's last write.
func FingerprintOf(key string, revision int64) Fingerprint {
	sum := sha256.Sum256(append(binary.BigEndian.AppendUint64(make([]byte, 0, 128), uint64(revision)), key...))
	return Fingerprint(sum[:])
}

type revisionKey struct{}

// Accept copies a valid Header to the context of a watch request.
func Accept(r *http.Request) *http.Request {
	revision, err := strconv.ParseInt(r.Header.Get(Header), 10, 64)
	if err != nil {
		return r
	}
	return r.WithContext(context.WithValue(r.Context(), revisionKey{}, revision))
}

// CachedRevision returns the revision that Accept has found, or 0.
func CachedRevision(ctx context.Context) int64 {
	revision, _ := ctx.Value(revisionKey{}).(int64)
	return revision
}
