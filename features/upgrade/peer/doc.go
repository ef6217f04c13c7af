// Package peer connects rolling upgrades to the hosts, which install from the supply. features/upgrade has the plan.
package peer
