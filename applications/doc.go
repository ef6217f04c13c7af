// Package applications has a cluster run what is in a directory on its peers: a file or a directory there is one
// application, whose objects are applied, and pruned when they leave it.
//
// Peers' directories need not be alike. Each peer (Teller) writes what has changed in its own into the application's record,
// a Secret in kube-system, since manifests may have Secrets; the leader (Applier) follows the records. So the last change on
// any peer counts, an application ends when the last peer that has it removes it, and a peer that is lost, or new and empty,
// ends none.
package applications
