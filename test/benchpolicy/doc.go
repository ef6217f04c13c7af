// Package benchpolicy measures network policies beside kube-router's firewall. Each engine runs in turn as a process on the
// same node, a network namespace, against the same API server (a controld) with the same objects. `make bench-dataplane` runs
// it and writes policies.json. A plain go test runs ours with a few objects, to know that it works, and asserts no figure.
//
// Ours is what noded runs for policies, without the rest of noded. The peer is kube-router's own program, built from its
// module with this tree's versions of what both need, with every default but for routing and Services, which are off; it
// calls this machine's iptables and ipset.
//
// The cluster has 100 applications in 10 namespaces, with a pod of each on every node. Each policy is about one application
// and allows another one at a port. So all policies are about the measured node, and ours gains nothing by being told only
// what concerns it.
//
// A change takes from the request to the API until a datagram between two pods has another fate; one is sent each half
// millisecond. A full sync counts from the start of the process on an empty kernel. A restart does so with the rules of the
// last process in the kernel, and one policy changed meanwhile. The first packet is the time of connect(2), in which the kernel
// carries out the whole handshake.
//
// Processor time counts until the engine is quiet again. It is that of the engine, of the programs that it calls, and of
// controld, which selects for ours and serves the peer's watches. What controld did when the objects were made is in neither.
// Memory is the resident memory of the engine alone.
//
// TRIPOD_BENCH_POLICIES=300, TRIPOD_BENCH_NODES=10 and TRIPOD_BENCH_ROUNDS=1 are the sizes.
package benchpolicy
