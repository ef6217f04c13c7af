// Package applications is a manifest applier with pruning. Each file or subdirectory in a peer's applications directory
// is one application. Its objects are applied to the cluster, and pruned when they are removed from the manifests.
//
// The peers' directories may differ. On each peer a ManifestWatcher writes local changes to the application's record,
// which a RecordStore keeps confidential because manifests may contain Secrets. On the leader the Applier reconciles the
// records. The last change on any peer wins, and an application is deleted when it is removed by name and no peer has it.
//
// The Applier treats each change as an operation in Helm's sense: an installation, an upgrade, a rollback or a deletion.
// It stores its progress in the record, so a new leader continues where the last one stopped. Plain manifests are
// handled as a Chart without hooks.
//
// Invariants:
//   - Only an edit or a removal by name prunes. A missing file, directory or peer deletes nothing.
//   - An object is changed or deleted only if it has the Annotation. It is deleted only if it also has the UID that was applied,
//     or the application's field manager.
//   - Pruning deletes no generated password, and no StatefulSet or custom resource while it owns a PVC.
//   - Nothing is pruned before the new objects are applied, or while a file that may have received the objects is unreadable.
//   - The outcome of a hook is stored before the next hook starts, and before the hook's object is deleted.
package applications
