// Package plane runs whole control planes as processes, to be measured one after the other. Each of its hosts has a
// controld, or one each of etcd, kube-apiserver, kube-controller-manager and kube-scheduler, at the versions in go.mod, with
// the flags that kubeadm gives them. Both write to the same disk with fsync, authenticate clients by certificate and
// authorize by Node and RBAC, speak TLS on every connection between processes, and write an audit log with Tripod's default
// policy. Clients' rates are limited on neither side, where upstream's controllers would make 20 requests a second each.
// Tripod has the standard security profile, as a new cluster does. The administrator is in system:masters on both sides.
// Each side signs tokens with its default type of key: ECDSA P-256 in Tripod, and kubeadm's RSA 2048 in upstream.
// MatchedPeer starts an upstream that has Tripod's settings instead, and can run at the same time as Tripod. Pair starts
// both with equal feature gates and scheduler extenders, for a comparison of their behavior.
//
// Nodes are hollow: objects in the API, for which goroutines report what kubelets would.
//
// A package's TestMain calls Main. It builds the programs into .tripod/plane, which it can do outside only, and then runs
// the tests in a network namespace without a way out. Several hosts are a network namespace each, on a bridge in that one;
// they share the machine's processors and its disk. Each process has its own /run. Nothing outlives the test.
//
// TRIPOD_BENCH_CONTROLD names a controld binary to run instead of this tree's. It gets this tree's type of token key.
package plane
