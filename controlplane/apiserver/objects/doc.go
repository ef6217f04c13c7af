// Package objects replaces upstream's watch cache: it serves the lists and watches of the Kubernetes API from the
// in-process store. It holds no copy of the objects. It points to the store's bytes, and decodes or encodes them on
// demand.
//
// # Memory
//
// A Resource holds a version for each of its keys, and the changes that are in the store's history. Following the store
// decodes nothing, so a write that no client of this peer reads costs one map entry.
//
// The first read of a version decodes it and keeps its labels and fields for selectors. Everything else that is derived
// from a version is a representation: the decoded object, a list item in one media type and API version, or a watch
// event. Concurrent requests share a representation, and then it is garbage collected. The exceptions are lists and the
// initial events of watches. Those requests are repeated, so their representations are cached while in use, within a
// Budget. Protobuf is rarely cached: once the encoder's output is known to equal the stored bytes with the resource
// version inserted, it is built from those bytes each time.
//
// Pods are the most numerous objects, and are not decoded for any of that. Their labels and fields are read from the
// stored protobuf, and the check of the stored bytes is made once for all replicas of a spec. The store may compress
// values, so a value is expanded for each use and never kept.
//
// A custom resource is not decoded for its labels or metadata, which no schema can change. It is also sent as it is
// stored, once decoding has left another object of the same shape unchanged.
//
// The cells of a table are computed for each request if they can contain an age. Only a CRD says which ones cannot. The object
// in a row is a cached list item.
//
// # Informers
//
// An InformerSource feeds an informer of this process directly, so that a write is decoded once and never encoded.
//
// # Watches of nodes
//
// A WatchHandoff lets upstream's handler return once a watch has caught up. This package then encodes and writes the events,
// to the response or to the node's session.
//
// # Freshness
//
// There is no asynchronous cache to wait for, because each read first catches up with what the store has applied. A
// consistent read waits for a Raft read index before that, and so does a read at a revision that this peer has not
// reached.
//
// Writes, consistent reads of single built-in objects, and reads that cannot be served here go to upstream's etcd3 storage,
// which returns the proper errors for them.
package objects
