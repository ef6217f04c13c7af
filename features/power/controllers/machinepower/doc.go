// Package machinepower installs the Machine CRD and runs power.Reconciler for every Machine.
//
// It reads Machines, Nodes, pods and the Secret with the BMC passwords. It owns the status of Machines and the taint
// machine.PoweredOffTaint. In a cluster without Machines, it has one watch and no timer. Package power has the invariants.
package machinepower
