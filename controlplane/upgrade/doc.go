// Package upgrade takes a cluster to other packages, host by host.
//
// The whole of an upgrade is one Plan in the store. Next is the pure step from a plan and what is Seen to the next plan;
// the leader's Keeper looks, does what the present stage says, and writes. Everything that it does can be done twice, so
// any leader goes on where another one stopped, and the command that began it only watches.
//
//	Look → Snapshot → for each host: [Drain] → Install → [Reboot] → Settle → Done
//
// Drain, Install and Reboot wait while a peer on another host is unhealthy (Plan.Held).
//
// Hosts learn what to do from the plan (OrderFor), do it by package upkeep, and answer with a report in the store.
package upgrade
