// Package site tests a cluster as an air-gapped site has it: bare hosts that see nothing of this machine, a bundle on the
// first, and from then on the cluster's own supply and upgrades. `make site` runs it on a fleet of its own, which it removes.
//
// It begins with the packages of an earlier commit. With -short, as `make test` runs it, these are the present ones under a
// lower version, and there are no kills and no reboots.
//
// Gaps are the longest times between two successes of a client that tries every 10 ms, each time for half a second: a write
// through the virtual address, a new connection to a load balancer's address from outside, and a name asked of the
// cluster's DNS on each node.
//
// With -pulls (`make bench-supply`) ten nodes start a pod each whose image has 200 MB that do not compress, first from the
// supply, then from Debian's docker-registry on an eleventh host. Every host's link carries 100 Mbit/s each way, so that
// links and not this machine's processors are what is short. Time runs until all pods run; bytes are the links' counters.
//
// Then it measures what peers take at rest, for 30 s: with those ten nodes, and with more that are played. Such a one has a
// connection of its own, renews its Lease every 20 s, watches what noded watches, and has 30 pods that nobody runs.
package site
