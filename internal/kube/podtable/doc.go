// Package podtable lets an informer cache pods as small rows, and decodes whole pods on demand.
//
// A Row has the fields that the scheduler, the controllers and the network policies read of every pod. It also refers
// to the pod's encoding, which the store holds anyway. Pods presents an informer of rows as an ordinary pod informer, and
// Rows is the reverse. Rows accepts any pod informer, so its callers also work with an ordinary informer factory.
//
// Code that visits or keeps all pods must use rows. That includes every index function, and every event handler, because
// a new handler receives all existing pods.
package podtable
