// Package applications makes a cluster run the manifests in a directory on its peers. Each file or subdirectory there is
// one application. Its objects are applied, and are pruned when they leave it.
//
// The peers' directories may differ. On each peer a Teller writes the changes in its own directory to the application's
// record, which is a Secret in kube-system because manifests may contain Secrets. On the leader the Applier carries out
// the records. So the last change on any peer counts, an application ends when the last peer that has it removes it, and
// a peer that is lost, or new and empty, ends none.
//
// The Applier treats each change as an operation in Helm's sense: an installation, an upgrade, a rollback or a deletion.
// It stores its progress in the record, so a new leader continues where the last one stopped. Plain manifests are
// handled as a Chart without hooks.
//
// Invariants:
//   - An object is changed or deleted only if it has the Annotation. It is deleted only if it also has the UID that was applied.
//   - Nothing is pruned before the new objects are applied, or while a file that may have received the objects is unreadable.
//   - The outcome of a hook is stored before the next hook starts, and before the hook's object is deleted.
package applications
