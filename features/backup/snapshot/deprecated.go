package snapshot

import (
	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/store"
)

// Save writes a snapshot of s into dir, which it creates, and returns the snapshot's name and size. If the disk is
// full, it deletes older scheduled snapshots of the same cluster, except the newest.
//
// Deprecated: Use [Schedule.Save].
func Save(dir string, kind Kind, s *store.Store, o etcddb.Origin) (File, error) {
	return directory{path: dir, owners: &Owners{}}.save(kind, s, o)
}
