package applications

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
)

// directorySync is one attempt to bring the records in line with a peer's directory. It runs under the watcher's lock.
type directorySync struct {
	*ManifestWatcher
	syncRequest

	entries map[string]entry
	records map[string]*Record
	history ClusterHistory
	ledger  ledger
	peers   map[string]string
	// fileWarnings names the ignored text in the files that this sync has read, by application.
	fileWarnings map[string][]string
}

func (s *directorySync) run(ctx context.Context) (err error) {
	if s.errorsByApplication == nil {
		s.errorsByApplication, s.deferredRemovalReasons = map[string]string{}, map[string]string{}
	}
	s.fileWarnings = map[string][]string{}
	if s.entries, err = s.scan(); err != nil { // A directory that cannot be read is not an empty one.
		s.errorsByApplication[s.Dir] = fmt.Sprintf("%v: no application changes until the user controld can read the directory", err)
		return err
	}
	if s.expectedFingerprint != "" && fingerprint(s.entries, nil) != s.expectedFingerprint {
		return errDirectoryChanged
	}
	if s.records, err = ListFrom(ctx, s.recordStore()); err != nil {
		return err
	}
	if s.History != nil {
		if s.history, err = s.History(ctx); err != nil {
			return err
		}
	}
	s.ledger, s.peers = readLedger(s.Dir, s.ID, s.history.ID, s.records), s.Peers()
	covered := func(name, _ string) bool { return s.covers(name) || name == s.Dir }
	maps.DeleteFunc(s.errorsByApplication, covered)
	maps.DeleteFunc(s.deferredRemovalReasons, covered)

	changes := s.readChanges()
	if err := s.checkUnchanged(); err != nil {
		return err
	}
	// Additions are stored before removals, so that the objects of a renamed file have their new owner.
	if err = s.storeChanges(ctx, changes); err == nil {
		err = s.storeRemovals(ctx)
	}
	if err := s.ledger.write(s.Dir, s.history.ID); err != nil {
		s.errorsByApplication[s.Dir] = fmt.Sprintf("%v: removed files may go unnoticed until the user controld can write to the directory", err)
	}
	return err
}

// readChanges returns the compressed manifests of the entries that the cluster does not have yet, and notes the broken ones.
func (s *directorySync) readChanges() map[string][]byte {
	changes := map[string][]byte{}
	for name, e := range s.entries {
		if !s.covers(name) {
			continue
		}
		manifests, isStored, err := s.readChange(name, e)
		switch {
		case err != nil:
			s.errorsByApplication[name] = err.Error()
			s.Log.Error("cannot read an application; it stays as it was", "application", name, "err", err)
		case isStored:
			s.ledger[name] = e.fileMetadataHash
		default:
			changes[name] = manifests
		}
	}
	return changes
}

// readChange returns the compressed manifests of an entry, unless this peer has stored them already.
func (s *directorySync) readChange(name string, e entry) (manifests []byte, isStored bool, err error) {
	if e.err != nil {
		return nil, false, e.err
	}
	r := s.records[name]
	if r != nil {
		if err := r.checkFormat(); err != nil {
			return nil, false, err
		}
	}
	if err := e.checkReadable(); err != nil {
		return nil, false, err
	}
	if r != nil {
		if e.fileMetadataHash != "" && r.Holders[s.ID] == e.fileMetadataHash {
			return nil, true, nil
		}
		if err := e.checkNotRenamed(s.ledger[name]); err != nil {
			return nil, false, err
		}
	}
	manifests, err = e.readManifests(func(warning string) {
		if len(s.fileWarnings[name]) < maxWarnings {
			s.fileWarnings[name] = append(s.fileWarnings[name], fmt.Sprintf("%.*s", maxFileWarningLength, warning))
			s.Log.Warn("a part of a manifest is ignored", "application", name, "err", warning)
		}
	})
	if err != nil {
		return nil, false, err
	}
	if r != nil {
		if err := e.checkIgnoredFilesHaveNoPrunedObjects(r.compressedManifests, manifests); err != nil {
			return nil, false, err
		}
	}
	return manifests, false, nil
}

// checkUnchanged fails if a file was written to, added or removed since the scan: what was read may be half of a change.
func (s *directorySync) checkUnchanged() error {
	now, err := s.scan()
	before := maps.Clone(s.entries)
	uncovered := func(name string, _ entry) bool { return !s.covers(name) }
	maps.DeleteFunc(now, uncovered)
	maps.DeleteFunc(before, uncovered)
	if fingerprint(now, err) != fingerprint(before, nil) {
		return errDirectoryChanged
	}
	return nil
}

// pruneBlockedReason returns why nothing may be pruned on account of this directory, or "". The objects may have moved to a
// broken entry.
func (s *directorySync) pruneBlockedReason() string {
	if s.onlyApplication != "" || len(s.errorsByApplication) == 0 {
		return ""
	}
	return fmt.Sprintf("nothing is pruned while %s on peer %s is broken", slices.Min(slices.Collect(maps.Keys(s.errorsByApplication))), s.peers[s.ID])
}

func (s *directorySync) storeChanges(ctx context.Context, changes map[string][]byte) error {
	var hold pruneHold
	if reason := s.pruneBlockedReason(); reason != "" {
		hold = pruneHold{Peer: s.ID, Reason: reason}
	}
	// Records are written one by one, and the leader must not prune between two that exchange an object.
	firstHold := hold
	if hold.Peer == "" && len(changes) > 1 {
		firstHold = pruneHold{Peer: s.ID, Reason: fmt.Sprintf("nothing is pruned until peer %s has stored all of its changes", s.peers[s.ID])}
	}
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(changes)) {
		r, e := s.records[name], s.entries[name]
		if r == nil {
			r = &Record{Name: name}
			s.records[name] = r
		}
		if r.Holders == nil {
			r.Holders = map[string]string{}
		}
		if !s.isSuperseded(r, e) {
			r.RepeatedStamp = s.repeatedStamp(r, e, changes[name])
			r.setManifests(changes[name])
			r.FileWarnings = s.fileWarnings[name]
			r.Stamp, r.Modified, r.Hold, r.Problem, r.Waiting = e.fileMetadataHash, e.modTimeNanos, firstHold, "", ""
		}
		maps.DeleteFunc(r.Holders, func(id, stamp string) bool { return stamp == e.fileMetadataHash && s.peers[id] == "" })
		r.Holders[s.ID] = e.fileMetadataHash
		if err := r.save(ctx, s.recordStore()); err != nil {
			if errs = append(errs, err); !apierrors.IsConflict(err) {
				s.errorsByApplication[name] = err.Error()
			}
			continue
		}
		s.ledger[name] = e.fileMetadataHash
	}
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	for name, r := range s.records {
		abandoned := r.Hold.Peer != "" && s.peers[r.Hold.Peer] == "" && r.Holders[s.ID] != "" // as under this peer's earlier ID
		if s.covers(name) && (r.Hold.Peer == s.ID || abandoned) && r.Hold != hold {
			r.Hold = hold
			errs = append(errs, r.save(ctx, s.recordStore()))
		}
	}
	return errors.Join(errs...)
}

// repeatedStamp returns the RepeatedStamp that a record gets when an entry with these compressed manifests is stored in it.
func (s *directorySync) repeatedStamp(r *Record, e entry, manifests []byte) string {
	if r.Stamp == e.fileMetadataHash { // The cluster has lost nothing. The ledger may have been copied from another peer.
		return r.RepeatedStamp
	}
	if !s.history.IsRestored {
		return ""
	}
	digest := digestOfCompressed(manifests)
	isNew := digest != digestOfCompressed(r.compressedManifests)
	if !isNew && strings.Contains(r.Problem, errCannotHoldPod.Error()) { // The operator has followed that error's advice.
		return ""
	}
	mayHaveRun := s.history.Lost.noteChange(r, digest, versionOfCompressed(manifests))
	// This peer has stored these files before, and the cluster has lost that.
	wasStored := s.ledger[r.Name] == e.fileMetadataHash
	// Installing the package again, as on another peer, must not start the Jobs that the operator has skipped.
	isStillHeld := !isNew && r.isHeldVersion()
	if mayHaveRun || wasStored || isStillHeld {
		return e.fileMetadataHash
	}
	return ""
}

// isSuperseded reports whether an entry is no change by the operator, and the record is at least as new. This happens
// when the peer has a new ID, or after a snapshot restore. Storing the entry would roll the application back.
func (s *directorySync) isSuperseded(r *Record, e entry) bool {
	if r.Stamp == "" {
		return false
	}
	for id, stamp := range r.Holders {
		if stamp == e.fileMetadataHash && s.peers[id] == "" { // This peer stored it under an earlier ID.
			return true
		}
	}
	return s.ledger[r.Name] == e.fileMetadataHash && r.Holders[s.ID] != r.Stamp && r.Modified > e.modTimeNanos
}

func (s *directorySync) storeRemovals(ctx context.Context) error {
	var errs []error
	blocker := s.pruneBlockedReason()
	for name, r := range s.records {
		_, present := s.entries[name]
		explicit := name == s.removeApplication
		if present || !s.covers(name) || r.Holders[s.ID] == "" && !explicit {
			continue
		}
		// An absent file that the ledger does not list was not removed just now: the directory is another one, or the
		// record came back with a snapshot.
		removed := explicit || s.ledger[name] != ""
		if removed && !explicit {
			renamed, err := wasRenamedToIgnored(s.Dir, name, s.ledger[name])
			if err != nil {
				return err
			}
			removed = !renamed
		}
		if removed && !explicit && blocker != "" {
			s.deferredRemovalReasons[name] = "its file is gone, but " + blocker
			continue
		}
		delete(r.Holders, s.ID)
		if removed {
			if s.peers[s.ID] == "" {
				return errors.New("this peer does not know the members of the cluster yet: see `controld status`")
			}
			maps.DeleteFunc(r.Holders, func(id, _ string) bool { return s.peers[id] == "" })
			if len(r.Holders) == 0 {
				r.markRemoved(s.skipHooks)
			}
		}
		errs = append(errs, r.save(ctx, s.recordStore()))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	maps.DeleteFunc(s.ledger, func(name, _ string) bool {
		_, present := s.entries[name]
		return s.covers(name) && !present && s.deferredRemovalReasons[name] == ""
	})
	return nil
}

// markRemoved asks the applier to remove the application, or to retry a removal whose hook failed.
func (r *Record) markRemoved(skipHooks bool) {
	op := r.release.Operation
	if op != nil && op.Type == opDelete && r.Stamp == "" {
		op.retry()
	}
	if op != nil && skipHooks {
		op.Hooks, op.Failure = nil, ""
	}
	r.Stamp, r.Hold, r.Problem, r.Waiting = "", pruneHold{}, "", ""
	// An installation that was refused has nothing to uninstall. Its hooks would act on the objects that were in its way.
	neverStarted := r.release.Deployed == nil && len(r.Objects) == 0 && (op == nil || op.Type == opInstall && op.Phase == phasePrepare)
	c, err := readContent(r.compressedManifests)
	// The removal needs the manifests to run their hooks, and to recognize the objects with generated values.
	if skipHooks || neverStarted || err != nil || !c.chart.hasDeleteHooks() && len(c.chart.generatedValues()) == 0 {
		r.setManifests(nil)
	}
}
