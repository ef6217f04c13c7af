// Package upgrade coordinates rolling upgrades and rollbacks of a cluster's packages, one host at a time.
//
// The entire state of an upgrade is one Plan in the store. Next is a pure function from a plan and an Observation to
// the next plan. The leader's Coordinator observes the cluster, performs the current stage and stores the result. Every
// action is idempotent, so a new leader continues where the previous one stopped. The command that started the upgrade
// only watches.
//
//	Preflight → Snapshot → for each host: [Drain] → Install → [Reboot] → Settle → Done
//
// Drain, Install and Reboot wait while a peer on another host is unhealthy, or Ceph needs the host (Plan.Held).
//
// Hosts get their tasks from the plan (OrderFor), execute them with package upkeep, and store a report.
package upgrade
