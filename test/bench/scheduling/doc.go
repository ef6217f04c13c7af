// Package scheduling measures our scheduler beside kube-scheduler: each runs as a process of its own against the same
// API server (a controld), with the same hollow nodes, in turn, with every default but the limits of its client.
// `make bench NAME=scheduling` runs it and writes scheduling.json; one part alone: make bench NAME=scheduling PART=plain (growth, plain,
// spread, antiaffinity, preferred, shapes, preemption, churn). A plain go test runs ours with a few pods of each part, to
// know that it works, and asserts no figure; of upstream it builds and runs nothing.
//
// Each load has two phases. The backlog is there before the scheduler starts, and shows how fast it places pods when it
// always has one to place: pods a second count from the first decision that is seen to the last pod that is bound, processor
// time from the start of the process. Then pods come at a steady pace that both keep up with, and show how long it takes from
// the request that creates one until a watch has it bound, and what the scheduler spends on it. The time of a decision is
// the scheduler's own metric, a histogram within whose buckets percentiles are interpolated; kube-scheduler's first bucket
// is 1 ms.
//
// The API server shares the machine with what it serves, and binds each pod by a write of its own: where it is what limits
// a load, both schedulers show the same pods a second, and processor time tells them apart.
//
// For who makes it faster: TRIPOD_BENCH_NODES=1000, TRIPOD_BENCH_PODS=1000 and TRIPOD_BENCH_ROUNDS=1 are the sizes,
// TRIPOD_BENCH_PROFILES=DIR takes profiles of the schedulers and of the API server,
// TRIPOD_BENCH_PEER=/PATH/OF/controld puts an earlier build of ours in kube-scheduler's place.
package scheduling
