package applications

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// removalPrefix and an application's name form the name of an empty file that asks for the application's removal.
const removalPrefix = ".remove-"

// RequestRemoval asks the peer that owns dir to remove an application as soon as it serves again. The caller deletes
// the application's files first, because a request for an application that is in dir is dropped.
func RequestRemoval(dir, name string) error {
	return atomicfile.Write(filepath.Join(dir, removalPrefix+name), strings.NewReader(""), 0o644)
}

// CancelRemoval withdraws the request of RequestRemoval, if there is one.
func CancelRemoval(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, removalPrefix+name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// requestedRemovals returns the names that RequestRemoval has left in dir.
func requestedRemovals(dir string) (names []string) {
	files, _ := os.ReadDir(dir) // The scan reports a directory that cannot be read.
	for _, f := range files {
		if name, isRequest := strings.CutPrefix(f.Name(), removalPrefix); isRequest {
			names = append(names, name)
		}
	}
	return names
}

// storeAbsences takes this peer off the holders of the applications that it no longer has. Only a request by name removes one.
func (s *directorySync) storeAbsences(ctx context.Context) error {
	isRequested := func(name string) bool { return name == s.removeApplication || slices.Contains(s.requested, name) }
	var errs []error
	for name, r := range s.records {
		if _, present := s.entries[name]; present || !s.covers(name) || r.Holders[s.ID] == "" && !isRequested(name) {
			continue
		}
		delete(r.Holders, s.ID)
		if isRequested(name) {
			if s.peers[s.ID] == "" {
				return errors.New("this peer does not know the members of the cluster yet: see `controld status`")
			}
			maps.DeleteFunc(r.Holders, func(id, _ string) bool { return s.peers[id] == "" })
			if len(r.Holders) == 0 {
				r.markRemoved(s.skipHooks && name == s.removeApplication)
			}
		}
		errs = append(errs, r.save(ctx, s.recordStore()))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	// The ledger remembers a missing file, so that its return does not roll back a later version from another peer.
	maps.DeleteFunc(s.ledger, func(name, _ string) bool {
		_, present := s.entries[name]
		return s.covers(name) && !present && (isRequested(name) || s.records[name] == nil || s.records[name].Stamp == "")
	})
	for _, name := range s.requested {
		if !s.covers(name) {
			continue
		}
		if err := CancelRemoval(s.Dir, name); err != nil {
			s.errorsByApplication[s.Dir] = fmt.Sprintf("%v: delete that file, and let the user controld write to the directory", err)
		}
	}
	return nil
}

// removeDuplicates marks an application that no peer has as removed if another one has applied the same manifests, as
// after a rename. That deletes no object, and lets an edit of the new file prune.
func (c *controller) removeDuplicates(records map[string]*Record) {
	for _, old := range records {
		if len(old.Holders) > 0 || !old.isApplied() || old.checkFormat() != nil {
			continue
		}
		for _, r := range records {
			if len(r.Holders) > 0 && r.isApplied() && slices.Equal(r.Objects, old.Objects) &&
				digestOfCompressed(r.compressedManifests) == digestOfCompressed(old.compressedManifests) {
				c.Log.Info("an application has taken over all objects of one that no peer has", "application", r.Name, "previous", old.Name)
				old.markRemoved(true)
				break
			}
		}
	}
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
