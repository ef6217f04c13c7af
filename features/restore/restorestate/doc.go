// Package restorestate edits the state of a restored or recovered cluster before it serves, where the rolled-back state
// would otherwise cause damage:
//
//   - No node may mount a volume because of an attachment that was rolled back. controllers/attachdetach rebuilds the
//     attachments from what the nodes report.
//   - A volume that was rescued after the snapshot must not be deleted.
//   - A PVC that got its volume after the snapshot must not be created again with an empty one.
//   - Revocations, and the other keys that keyRules marks, must not be rolled back.
//   - Access that was revoked must not return, and Pod Security must not become weaker.
//   - Every value must be readable with the keys that the cluster has now.
//   - Pods, Jobs, CronJob runs and hooks that have finished since the snapshot must not run again.
//   - A taint that was removed must not evict pods or detach volumes.
//   - A pod must not start while a newer one may still write to its volume, or with an image that is older than the data.
//   - Workloads must not return to a node that has been fenced or switched off since the snapshot.
//   - Network policies and Services must not use a pod's old address, which another pod may have by now.
package restorestate
