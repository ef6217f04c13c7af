// Package supply is the replicated storage behind the built-in OCI registry and apt repository.
//
// The Catalog, which lives in the replicated store, lists the Items (images and packages). Each item consists of
// content-addressed blobs. Every peer keeps all blobs in a local directory, its BlobStore. A Replicator keeps the two
// consistent:
//
//   - An item enters the catalog once a quorum of peers has its blobs on disk. The other peers fetch them later.
//   - A blob is deleted when no item references it and no such item is being added.
//   - The leader garbage-collects items that have been unused for a long time (collect.go).
//
// features/supply/registry serves the images to containerd, and features/supply/repository serves the packages to apt. None of these
// packages depends on Kubernetes.
package supply
