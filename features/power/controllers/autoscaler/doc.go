// Package autoscaler starts hosts for pending pods, and drains and shuts down hosts whose pods fit elsewhere. It
// manages only the Nodes whose Machine sets spec.autoscale, and does not scan the cluster while there are none.
//
// Each scan observes the cluster (observe.go), computes a plan without I/O (plan.go), and applies it (apply.go). It
// writes the taints, cordon and annotation of package autoscaling, power requests on Machines, evictions, and the
// ConfigMap cluster-autoscaler-status. The power controller carries out the requests.
//
// Invariants:
//
//   - A Node's taints, cordon and recorded state change in one write, so any leader can undo them.
//   - Only the instance that began a drain continues it. After an election, restart or restore, the drain is cancelled.
//   - A power-off is requested once, by the scan that read the Node, its Machine and its pods from the API server, found
//     every precondition met, and marked that version of the Node as suspended.
//   - The autoscaler never cuts the power, and starts only hosts that it has suspended.
//   - Losing the in-memory timers can only delay a scale-down.
package autoscaler
