package etcddb

import "github.com/tripod-cluster/tripod/internal/host/inputlimit"

// The limits are stated in docs/reference/input-limits.md.
const (
	// MaxFileBytes is four times the largest quota of the store, because the file of an etcd server also has free pages.
	MaxFileBytes = 64 << 30
	// maxLeafBytes bounds a leaf page with its overflow. bbolt keeps up to four values in it, and a value has at most 1.5 MiB
	// by default.
	maxLeafBytes = 64 << 20
	// maxBranchBytes bounds a branch page, which stays in memory while the pages below it are read.
	maxBranchBytes = 1 << 20
	// maxMetadataBytes bounds the entries other than versions, which every reader keeps in memory. It allows for three
	// million leases.
	maxMetadataBytes = 256 << 20
	// entryOverhead is added to the size of each such entry.
	entryOverhead = 48
)

// recordLimits applies to a single user, role, member or origin.
var recordLimits = inputlimit.Limits{Bytes: 4 << 20, Depth: 20, Values: 10_000, NextStep: "use another snapshot"}

// countMetadata returns an error if an entry other than a version must not be kept.
func (p *pages) countMetadata(e entry) error {
	if err := recordLimits.CheckSize(int64(len(e.value))); err != nil {
		return p.damaged(e.off, "the entry %.80q: %v", e.key, err)
	}
	p.metadataBytes += len(e.key) + len(e.value) + entryOverhead
	if p.metadataBytes > maxMetadataBytes {
		return p.damaged(e.off, "its leases, users, roles and members take more than %d MiB", maxMetadataBytes>>20)
	}
	return nil
}
