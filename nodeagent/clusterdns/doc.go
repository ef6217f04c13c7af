// Package clusterdns answers the names of the cluster on every node, by
// Kubernetes' DNS specification 1.1, and resolves all others by the cluster's DNS
// settings, or else through the host's name servers.
//
// Where: noded listens on the tenth address of the service network (10.96.0.10),
// which package network puts on a bridge of each node. A pod's question
// so ends on its own node, whatever CNI plugin made its network: no hop, no
// translation, no pod that must run first, and nothing that another node's death
// takes away. The sockets are bound before the address is there (IP_FREEBIND):
// neither part waits for the other. A Service at that address wins over noded's
// answers as soon as it has endpoints (see dataplane/kube): that is how one runs
// another server under the same address.
//
// What: Zone is the whole knowledge, Services by namespace and name, and answers a
// question as a pure function of it. It is filled from the watch that the dataplane
// has already. Of endpoints it keeps only those that have names: headless Services'
// and the ones with a hostname.
//
// When the API is away, the last known state is served on. It is also kept in a
// file, so that a noded that starts meanwhile, or before the first list is there,
// answers at once. While noded does not run, package standby answers on the same
// sockets.
//
// Records live for a second: whoever asks again pays some microseconds, and nobody
// goes on with an address that is gone.
//
// Names outside the cluster, when the host has no name server, do not exist
// (NXDOMAIN). It is the only answer on which every resolver gives up at once: musl
// ignores REFUSED and waits until its time is out, and repeats the question on
// SERVFAIL; glibc asks again on both.
package clusterdns
