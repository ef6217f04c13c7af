// Package api measures the Kubernetes API with its controllers beside upstream's: whole control planes as test/harness/plane
// runs them, of three hosts and of one, driven by the same clients. `make bench NAME=api` runs it and writes api.json; one part
// alone: make bench NAME=api PART=writes (writes, pods, watches, deployment, revocations). For each part ours is started, measured
// and ended, and then upstream's, except that revocations compares ours with itself.
//
// A plain go test starts ours alone and does a little of each part, to know that they work, and asserts
// no figure; of upstream it builds and runs nothing.
//
// Clients are spread over the hosts. A figure is the median of its rounds. Processor time is what all processes of a control
// plane took, user and system: the harness shares the machine, so that it says more than throughput does. Memory is resident,
// of all processes together.
//
// For who makes it faster: TRIPOD_BENCH_OBJECTS=500 is how many objects are written, listed and kept, TRIPOD_BENCH_ROUNDS=1
// how often, TRIPOD_BENCH_CLIENTS=50 by how many clients, TRIPOD_BENCH_PEERS=3 on how many hosts. TRIPOD_BENCH_PROFILES=DIR
// takes profiles of the processes. TRIPOD_BENCH_NODES=1000 gives the Deployment that many nodes, which send no heartbeats.
// TRIPOD_BENCH_PEER=/PATH/OF/controld puts an earlier build of ours in upstream's place, and "none" leaves that empty.
package api
