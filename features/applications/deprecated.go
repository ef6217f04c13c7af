package applications

import "context"

// Teller is the former name of ManifestWatcher.
//
// Deprecated: Use [ManifestWatcher].
type Teller = ManifestWatcher

// Tell is the former name of SyncAll.
//
// Deprecated: Use [ManifestWatcher.SyncAll].
func (t *ManifestWatcher) Tell(ctx context.Context, remove string) error {
	return t.SyncAll(ctx, remove)
}
