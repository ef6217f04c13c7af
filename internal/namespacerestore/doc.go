// Package namespacerestore compares one namespace with a snapshot, and restores its objects through the Kubernetes API
// while the cluster keeps running.
//
// ReadSnapshot loads the namespace from a snapshot file, and Cluster.Read loads its current state. Compare and NewPlan
// are pure functions of the two. Cluster.Apply executes a plan.
//
// Invariants:
//   - Nothing is deleted. Outside the namespace, only the claimRef of a PersistentVolume is written, and only if the
//     volume is not reserved for another PVC.
//   - Every built-in kind has a rule in kinds.go. Its checks put into the plan what controllers, allocators and admission
//     plugins will do with the object, and cancel a step after which a built-in controller would delete a PVC.
//   - No workload is created before the namespace's PVCs, Secrets and NetworkPolicies.
//   - No Job, and no pod that runs to completion, runs again until the operator resumes it.
//   - Running an interrupted restore again completes it.
//   - No output contains a value from a Secret.
package namespacerestore
