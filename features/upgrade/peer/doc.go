// Package peer serves the supply, which is the cluster's built-in image registry and apt repository, and
// connects rolling upgrades to the hosts that install from it. The files upgrade*.go have that part, and
// features/upgrade has the plan.
package peer
