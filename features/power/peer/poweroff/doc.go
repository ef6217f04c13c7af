// Package poweroff is a peer's part in `controld poweroff` and in the power-on after it.
//
// Every peer runs a sitepower.Sequence, in which it pauses the cluster, takes a snapshot and powers its host off. A peer
// that receives the command also runs a coordinator, which copies its sequence to all other hosts, and advances it when
// they have completed a phase. None of this needs a quorum.
//
// The pause stops evictions, fencing, autoscaling and upgrades. It is stored twice: in the store for every later leader,
// and in a file on each peer, for a power-off without a quorum and for starting the other peers. Both name the cluster
// ID, so a restore voids them. The leader ends the pause when the hosts are back, or after maxWait.
package poweroff
