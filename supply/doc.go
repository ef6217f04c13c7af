// Package supply is what a site runs on, packages and images, as its peers keep it.
//
// The Catalog, in the store, says what there is: Items, each made of blobs that are known by their digests. Every peer
// has every blob on its Shelf, a directory. A Keeper holds the two together:
//
//   - an item enters the catalog when a majority of the peers has its blobs on disk; the others fetch them afterwards
//   - a blob leaves a shelf when no item has it and nobody is adding one that does
//   - the leader takes items out that have been of no use for long (collect.go)
//
// It is served by supply/registry to containerd, and by supply/repository to apt. Nothing here knows Kubernetes.
package supply
