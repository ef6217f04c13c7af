// Package policy benchmarks NetworkPolicy enforcement. The engine is noded's policy code without the rest of
// noded. It runs as a process in the test's network namespace, against a real controld. `make bench NAME=dataplane` writes
// policies.json. A plain go test is a smoke test and asserts no figure.
//
// The cluster has 100 applications in 10 namespaces, with a pod of each on every node. Each policy selects one
// application and allows another on one port. All policies therefore apply to the measured node, and Tripod gains
// nothing from filtering them per node.
//
// A change is timed from the API request until the verdict changes for datagrams sent between two pods every 0.5 ms. A
// full sync is timed from process start with no rules in the kernel. A restart is timed likewise, with the previous
// process's rules in place and one policy changed in between. The first packet time is the duration of connect(2),
// during which the kernel completes the handshake.
//
// CPU time is counted until the engine is idle again. It includes the engine, its child processes and controld, which
// evaluates the selectors. It excludes the creation of the objects. Memory is the RSS of the engine only.
//
// TRIPOD_BENCH_POLICIES=300, TRIPOD_BENCH_NODES=10 and TRIPOD_BENCH_ROUNDS=1 override the sizes.
package policy
