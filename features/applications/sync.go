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
	// requested has the applications for which the directory has a request of RequestRemoval.
	requested []string
	records   map[string]*Record
	history   ClusterHistory
	ledger    ledger
	peers     map[string]string
	// fileWarnings names the ignored text in the files that this sync has read, by application.
	fileWarnings map[string][]string
}

func (s *directorySync) run(ctx context.Context) (err error) {
	if s.errorsByApplication == nil {
		s.errorsByApplication = map[string]string{}
	}
	s.fileWarnings = map[string][]string{}
	s.requested = requestedRemovals(s.Dir)     // before the scan, because a request is made after the files are deleted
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

	changes := s.readChanges()
	s.refuseChangesWithMissingFiles(changes)
	indexed := s.indexStoredFiles()
	if err := s.checkUnchanged(); err != nil {
		return err
	}
	for _, r := range indexed {
		if err := r.save(ctx, s.recordStore()); err != nil {
			return err
		}
	}
	// Additions are stored before removals, so that the objects of a renamed file have their new owner.
	if err = s.storeChanges(ctx, changes); err == nil {
		err = s.storeAbsences(ctx)
	}
	if err := s.ledger.write(s.Dir, s.history.ID); err != nil {
		s.errorsByApplication[s.Dir] = fmt.Sprintf("%v: let the user controld write to the directory", err)
	}
	return err
}

// readChanges returns the entries that the cluster does not have yet, and notes the broken ones.
func (s *directorySync) readChanges() map[string]change {
	changes := map[string]change{}
	for name, e := range s.entries {
		if !s.covers(name) {
			continue
		}
		c, isStored, err := s.readChange(name, e)
		switch {
		case err != nil:
			s.noteBroken(name, err)
		case isStored:
			s.ledger[name] = e.fileMetadataHash
		default:
			changes[name] = c
		}
	}
	return changes
}

func (s *directorySync) noteBroken(name string, err error) {
	s.errorsByApplication[name] = err.Error()
	s.Log.Error("cannot read an application; it stays as it was", "application", name, "err", err)
}

// readChange returns the content of an entry, unless this peer has stored it already.
func (s *directorySync) readChange(name string, e entry) (c change, isStored bool, err error) {
	if e.err != nil {
		return change{}, false, e.err
	}
	r := s.records[name]
	if r != nil {
		if err := r.checkFormat(); err != nil {
			return change{}, false, err
		}
	}
	if err := e.checkReadable(); err != nil {
		return change{}, false, err
	}
	if r != nil && e.fileMetadataHash != "" && r.Holders[s.ID] == e.fileMetadataHash {
		return change{}, true, nil
	}
	c, err = e.readManifests(s.Dir, func(warning string) {
		if len(s.fileWarnings[name]) < maxWarnings {
			s.fileWarnings[name] = append(s.fileWarnings[name], fmt.Sprintf("%.*s", maxFileWarningLength, warning))
			s.Log.Warn("a part of a manifest is ignored", "application", name, "err", warning)
		}
	})
	return c, false, err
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

func (s *directorySync) storeChanges(ctx context.Context, changes map[string]change) error {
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
			r.RepeatedStamp = s.repeatedStamp(r, e, changes[name].manifests)
			r.setManifests(changes[name].manifests)
			r.files, r.FileWarnings = changes[name].index, s.fileWarnings[name]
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
