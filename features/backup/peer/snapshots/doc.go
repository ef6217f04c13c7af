// Package snapshots takes scheduled and manual snapshots of a peer's store.
package snapshots
