// Package scale is `make bench NAME=scale`. It grows a control plane with hollow nodes through a series of sizes and
// measures it at each size. docs/benchmarks/scale.md has the results and the method.
//
// Without TRIPOD_BENCH, the tests run every part on a tiny cluster and assert no speed. They also compare the counts of
// `make bench NAME=cost` with the limits in cost_test.go.
//
// # Variables of make bench NAME=scale and make bench NAME=cost
//
//   - SIDES lists the clusters (default cost,tripod,upstream,million). The cluster cost is that of `make bench NAME=cost`.
//     It and upstream run at one size, of at most 1,000 nodes.
//   - CONTROLD names a binary to run instead of this tree's. The hollow nodes are still those of this tree.
//   - QUIET=1 first measures the largest size with quiet nodes.
//   - NODES lists the sizes (default 10,100,1000,5000). MILLION_NODES is that of the cluster with one peer (default 10000).
//   - PARTS selects from bind, pods, endpoints, lists, scheduling, failover and restart. The last three run only at
//     1,000 nodes and at the largest size. The part idle always runs.
//   - FILL is store (the default) or api, with which the controllers create every pod. That takes much longer.
//   - WINDOW is the duration of idle, pods and scheduling (default 20s). Scheduling without pod starts takes a third of
//     it, and bind a sixth. From 1,000 nodes on an unsaturated machine, idle and pods take six windows, except in cost.
//   - STALL is how long a part may make no progress (default 3m). A part also stalls if it takes longer than twice the
//     sum of STALL and the duration of pods.
//   - LIMIT is the time limit of each cluster (default 3h).
//   - APPEND=1 keeps the earlier results of other clusters and sizes.
//   - PROFILES=1 writes profiles to .tripod/bench/scale-profiles, and uses the legacy security profile. After a stall, they
//     include each peer's goroutines.
//
// # Stalls
//
// The first stall ends the measurements on a saturated machine, and the second on any other. The command fails if
// Tripod stalls on an unsaturated machine, a peer exits, or time, memory or disk space runs out. The logs are in
// .tripod/bench/scale-logs.
package scale
