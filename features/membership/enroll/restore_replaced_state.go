package enroll

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/etcdapi/etcddb"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/restore/restorestate"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// raiseAbove raises the revision of s again if the replaced state has already reached it, as it has after an earlier
// restore. replaced is nil if that state is lost.
func (r Revision) raiseAbove(s, replaced *store.Store, printf func(string, ...any)) error {
	if r.Bump == 0 || replaced == nil || replaced.Revision() < s.Revision() {
		return nil
	}
	if err := s.Rebase(replaced.Revision()-s.Revision()+r.Bump, r.MarkCompacted); err != nil {
		return err
	}
	printf("The replaced cluster had reached revision %d, so the new one starts at revision %d instead.\n", replaced.Revision(), s.Revision())
	return nil
}

// readReplaced reads the state that the restore replaces. If that is lost, the result has no Store.
func (o *RestoreOptions) readReplaced(r restoreTarget, info etcddb.Info, printf func(string, ...any)) *raftfsm.Offline {
	if o.Alone {
		return &raftfsm.Offline{}
	}
	if r.isNewHost { // Looking for a state would create files that are then set aside.
		return fromOrigin(info.Origin)
	}
	old, err := raftfsm.ReadOffline(raftDir(o.Config), nil)
	if err != nil {
		if !errors.Is(err, raftfsm.ErrNoState) {
			printf("this host's data cannot be read and is set aside (%v); the list of peers is taken from the snapshot\n", err)
		}
		return fromOrigin(info.Origin)
	}
	warnOfMixedReleases(old.Members, printf)
	return old
}

// warnOfMixedReleases warns that the holds of a restore depend on every peer, because each admits pods and may lead.
func warnOfMixedReleases(members []raftfsm.Member, printf func(string, ...any)) {
	var peers []string
	versions := map[string]bool{}
	for _, m := range members {
		if m.Version != "" {
			peers, versions[m.Version] = append(peers, m.Name+": "+m.Version), true
		}
	}
	if len(versions) > 1 {
		printList(printf, "warning: the peers run different releases. An older one may start pods that must wait for their volumes, and may not\n"+
			"release those that wait. Install this host's release on all peers", peers)
	}
}

// readReplacedForPreview reads that state while the peer may be running. It returns nil if it cannot.
func (o *RestoreOptions) readReplacedForPreview(r restoreTarget, printf func(string, ...any)) *store.Store {
	if r.isNewHost || o.Alone {
		return nil
	}
	old, err := o.ReadLiveState(raftDir(o.Config))
	if err != nil {
		printf("This preview assumes that this host's data is lost, because it cannot be read now: %v\n", err)
		return nil
	}
	warnOfMixedReleases(old.Members, printf)
	return old.Store
}

// prepareState turns the snapshot s into the first state of the new cluster, and prints what differs from a plain
// rollback. It changes only s, so that the preview can run it too. replaced is nil if that state is lost.
// complete is false if a step has failed that must not stop the restore.
func (o *RestoreOptions) prepareState(ctx context.Context, s, replaced *store.Store, snapshotRevision int64, r restoreTarget, keys *restoreKeys, printf func(string, ...any)) (complete bool, err error) {
	added, err := o.keepSecuritySettings(s, replaced, printf)
	if err != nil {
		return false, err
	}
	if err := o.Revision.raiseAbove(s, replaced, printf); err != nil {
		return false, err
	}
	// The revision of another cluster, whose sealed document this peer cannot open, is not comparable.
	if replaced != nil && r.sealedDocument != nil && replaced.Revision() < snapshotRevision {
		replaced = nil
	}
	if added.hardening {
		own, _ := o.ownDocument(replaced)
		keys.hardened, keys.Cluster = true, unionOfKeys(own.SecretKeys, keys.Cluster)
	}
	if !r.isNewHost {
		if err := o.keepCurrentKeys(s, replaced, r, keys, printf); err != nil {
			return false, err
		}
	}
	if added.hardening {
		if err := keys.EncryptProtectedValues(ctx, s); err != nil {
			return false, fmt.Errorf("encrypt the snapshot's Secrets: %.500s", err)
		}
	}
	if o.Alone {
		return true, nil
	}
	complete = true
	if err := o.carryForward(ctx, s, replaced, snapshotRevision, keys, added, printf); err != nil {
		printf("warning: a revocation may be undone, a generated password may be lost, or a hook may run again, because a record cannot be read: %.500s\n", err)
		complete = false
	}
	if replaced == nil && !r.isNewHost && r.sealedDocument != nil {
		if err := o.keepOwnSiteSettings(ctx, s, keys.Keyring, printf); err != nil {
			printf("warning: the site's settings return to the snapshot, because this peer's copy cannot be used: %.500s\n", err)
			complete = false
		}
	}
	if err := restorestate.HoldUnfinishedApplications(ctx, s, keys.Keyring); err != nil {
		printf("warning: the Jobs of an application may run again, because its record cannot be read: %.500s\n", err)
		complete = false
	}
	if err := restorestate.NoteLostApplicationChanges(ctx, s, replaced, keys.Keyring, time.Now().UTC()); err != nil {
		printf("warning: an application that you install again may run its Jobs and hooks again: %.500s\n", err)
		complete = false
	}
	if o.Amend != nil && !o.Amend(ctx, s, replaced, keys.Active.Path, o.Out) {
		complete = false
	}
	networks, err := r.id.Cluster.Networks()
	if err != nil {
		return false, err
	}
	overlapping, _ := restorestate.OverlappingServiceCIDRs(ctx, s, keys.Keyring, networks.Pods) // `noded status` reports them too.
	for _, name := range overlapping {
		printf("warning: the ServiceCIDR %s overlaps the pod network: delete it afterwards, and recreate the Services that have its addresses\n", name)
	}
	return complete, nil
}

func (o *RestoreOptions) carryForward(ctx context.Context, s, replaced *store.Store, snapshotRevision int64, keys *restoreKeys, added addedSecurity, printf func(string, ...any)) error {
	tags, tagsErr := restorestate.ReadImageTags(s)
	if replaced == nil {
		printf("This host has no data that is newer than the snapshot, so the restore cannot know what has changed since. Access that\n" +
			"was revoked returns. Afterwards, repeat any later revocation, hardening, replacement of a key, retirement of CAs and\n" +
			"change of settings, and add later bundles again. Services and network policies ignore each pod until its node reports\n" +
			"its address.\n")
		printf("Any version of an application that you install may have run after the snapshot, so its Jobs and hooks wait until\n"+
			"you start or skip them. The installation prints the commands. This lasts until you end it:\n%s.\n", applications.EndHoldAdvice)
		printf("Passwords and keys that charts generated after the snapshot are lost. An application that is applied again may get\n" +
			"other values than its volumes expect. Pods that are newer than the snapshot stop all at once.\n")
		if o.BackupSet == nil { // A set has the volumes from the time of its snapshot.
			printf("It is also unknown which PVCs, versions and pods came later. A newer PVC may be created again with an empty volume, and\n" +
				"the snapshot's pods start at once, also beside a newer pod or on data that a newer version has migrated. If that would\n" +
				"do harm, power off the nodes before the restore, and correct those workloads before you start the nodes.\n")
		}
		_, _, revertErr := tags.Restore(s, nil)
		return errors.Join(tagsErr, revertErr, keepAdminRevocation(o.Config.StateDir, s, printf))
	}
	kept, err := restorestate.CarryForward(ctx, s, replaced, snapshotRevision, keys.Keyring)
	revertedTags, collectedTags, revertErr := tags.Restore(s, replaced)
	generated, rolledBack, generatedErr := restorestate.KeepGeneratedValues(ctx, s, replaced, keys.Keyring)
	reapplied, reappliedErr := restorestate.FindReappliedApplications(ctx, s, replaced, keys.Keyring)
	printList(printf, "These have changed since the snapshot, and are not rolled back", kept)
	printList(printf, "These image tags return to their content in the snapshot. To get the newer content, add or push it again", revertedTags)
	printList(printf, "warning: these image tags keep their newer content, because the supply no longer has the earlier one. Add that again", collectedTags)
	printList(printf, "These generated passwords and keys are newer than the snapshot, and are kept", generated)
	printList(printf, "These generated passwords and keys return to the snapshot. If a volume needs a current value, copy it before the restore", rolledBack)
	printList(printf, "These applications are applied again as they are installed on the peers. To return to the snapshot's version, install\n"+
		"it, or remove a newer application, on each peer that has it, after the restore. Its Jobs and hooks then wait until you\n"+
		"start or skip them", reapplied)
	return errors.Join(err, tagsErr, revertErr, generatedErr, reappliedErr, o.keepRevocations(ctx, s, replaced, keys.Keyring, added, printf))
}

// printList prints nothing if there are no items.
func printList(printf func(string, ...any), title string, items []string) {
	if len(items) > 0 {
		printf("%s:\n  %s\n", title, strings.Join(items, "\n  "))
	}
}
