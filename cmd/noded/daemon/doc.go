// Package daemon wires the node daemon together: the node agent, pod network, Service proxy, cluster DNS, volumes,
// certificates and kubelet API, all in one process.
//
// Run creates the components from the configuration and runs the list in features.go. No task waits for another. Each
// component reports its own health, and Status collects the results. If a component exits, the process exits and systemd restarts
// it; pods keep running meanwhile.
//
// Commands that work without the daemon, such as `noded reset`, build the same components through
// VolumeKindsForCleanup, ResetStorage and PlaneOptions.
package daemon
