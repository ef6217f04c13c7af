// Package restore compares one namespace with a snapshot, and restores its objects through the Kubernetes API
// while the cluster keeps running.
//
// ReadSnapshot loads the namespace from a snapshot file, and Cluster.Read loads its current state. Compare and NewPlan
// are pure functions of the two. Cluster.Preflight adds what admission will do, and Cluster.Apply executes the plan.
//
// Invariants:
//   - Nothing is deleted. Outside the namespace, only the claimRef of a PersistentVolume is written, and only if the
//     volume is not reserved for another PVC. A webhook of the namespace that is down skips it during the restore,
//     by a match condition that expires unless the restore renews it.
//   - Every built-in kind has a rule in kinds.go. Its checks put into the plan what controllers, allocators and admission
//     plugins will do with the object, and cancel a step after which a built-in controller would delete a PVC.
//   - No workload is created before the namespace's PVCs, Secrets and NetworkPolicies, or before its limits are in effect.
//   - A limit that the restore writes keeps no saved object out. One that exists and stays is obeyed.
//   - No limit is loosened for that: only the restore's own writes skip it (internal/kube/admissionskip).
//   - No Job, and no pod that runs to completion, runs again until the operator resumes it.
//   - Running an interrupted restore again completes it.
//   - No output contains a value from a Secret.
//
// An import (import_*.go) takes the objects from another cluster instead, and writes them with the same Cluster.Apply.
// It also creates cluster-scoped objects. Cluster.Import stores the objects that would act, instead of creating them, so
// no controller can undo the hold and no spec has to be edited. Cluster.Start creates them, and deletes the stored copies.
package restore
