// Package storage is the Kubernetes API's storage layer over the store of this
// process.
//
// Upstream's etcd3 store keeps its meaning (keys, transformers, resource
// versions, list continuation, watch events), with package objects on top in
// the place of its cacher. The etcd client that it is given has no
// connection. A read is a read index and a walk of the local store, a write is
// one proposal, a watch is a goroutine that pulls from the store's history. No
// gRPC is on the path, and only writes are marshalled, for the log.
//
// A Backend is made once per process. Client gives an etcd client bound to it,
// one per resource, because progress requests are meant for the watches of one
// client. Wrap makes a RESTOptionsGetter build its storage on the Backend.
//
// # Freshness
//
// A read without a revision and the current revision are linearizable: they
// wait for the proposer's read index. A read at a revision that the local store
// already holds is answered from it at once, since history does not change.
//
// # Namespaces
//
// With Options.FenceCreates, the transaction that creates an object also compares the revision of its namespace. No object
// is therefore created after the write that marks the namespace as terminating.
//
// # Errors
//
// The KV, Watch and Lease interfaces give the values that etcd's client gives
// (rpctypes). The five calls that Kubernetes itself makes give, in place of
// "no leader" and "timed out", the API status that tells a client what it may
// do: ServiceUnavailable with a Retry-After when nothing was changed, Timeout
// without one when a write may have been.
package storage
