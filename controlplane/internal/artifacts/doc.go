// Package artifacts serves the supply, which is the cluster's built-in image registry and apt repository, and
// connects rolling upgrades to the hosts that install from it.
package artifacts
