// Package etcdsuite holds the store to etcd's own tests: those of etcd's repository
// that drive servers and etcdctl from outside run here against test/tools/etcdserver,
// unchanged, and so do the examples of its Go client.
//
// A few run with every go test; `make suite NAME=etcd` runs them all, each in a process
// and, for root, in a network of its own. expected.txt lists what cannot pass
// and why. A test that is listed and passes fails the run, as one does that is not
// listed and fails. Some allow a fixed time for what a slow or busy machine takes
// longer for: one that fails runs again alone, and then on a real etcd of the same
// version. If that fails it too, it is named and does not count.
package etcdsuite
