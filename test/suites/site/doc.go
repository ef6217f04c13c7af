// Package site tests an air-gapped installation. The hosts start bare and have no access to this machine's files. The
// first host gets a bundle, and everything else comes from the cluster's supply and upgrades. `make suite NAME=site` runs the
// tests on a separate fleet and removes it afterwards.
//
// The cluster starts with the packages of the last release. EARLIER selects another one, from 0.2.0 on. With
// EARLIER=none, -short or -pulls, it starts with the current packages under a lower version. -short also omits the kill
// and reboot steps.
//
// A gap is the longest time between two successes of a client that tries every 10 ms with a 500 ms timeout. Gaps are
// measured for writes through the virtual IP, new external connections to a LoadBalancer IP, and cluster DNS lookups on
// each node.
//
// With -pulls (`make bench NAME=supply`), ten nodes each start a pod with an incompressible 200 MB image, first from the
// supply and then from Debian's docker-registry on an eleventh host. Every link is limited to 100 Mbit/s in each
// direction, so that the network is the bottleneck and not this machine's CPUs. The time is measured until all pods
// run, and the bytes come from the link counters.
//
// The benchmark then measures the idle resource usage of the peers for 30 s, with those ten nodes and with additional
// simulated nodes. A simulated node has its own connection, renews its Lease every 20 s, opens the same watches as
// noded, and has 30 pods that never run.
package site
