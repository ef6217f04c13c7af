// Package namespace empties namespaces that are being deleted, and then lets
// them go.
//
// Reads namespaces and discovery; deletes the objects of every namespaced
// resource, custom ones included, pods before all others; writes namespace
// conditions that say what is left and why, and takes the finalizer "kubernetes"
// off when nothing is.
//
// Invariant: the finalizer stays as long as any resource could not be listed or
// its group not be discovered, for there might be something left in it.
//
// The content is deleted 5 s after the namespace, as upstream does. That delay is skipped if all of these hold:
//   - every API server fences creates, so no object can be committed after the namespace became terminating;
//   - no aggregated API has a namespaced resource that can be deleted;
//   - the namespace has only Events and what controllers create in every namespace.
package namespace
