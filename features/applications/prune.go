package applications

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// keptObjectsShownFor is how long a removal lists the objects that it has kept. The command that waits for the removal
// polls the record, which is deleted afterwards.
const keptObjectsShownFor = 2 * time.Second

func (r *reconciler) pruneAll(ctx context.Context, op *operation, obsolete []Ref) error {
	if len(obsolete) == 0 {
		return nil
	}
	if err := r.checkPruneAllowed(ctx); err != nil {
		return err
	}
	var errs []error
	var kept, releasing []string
	for _, ref := range obsolete {
		switch reason, err := r.prune(ctx, ref); {
		case errors.Is(err, errStillOwnsClaims):
			releasing = append(releasing, ref.String())
		case err != nil:
			errs = append(errs, fmt.Errorf("prune %s: %w", ref, err))
		case reason != "":
			kept = append(kept, fmt.Sprintf("%s is kept, because %s", ref, reason))
			r.record.addWarnings(ref, []string{"it is no longer in the application, and is kept because " + reason})
		}
	}
	switch list := fmt.Sprintf("%.2000s", strings.Join(kept, "\n")); {
	case len(errs) > 0:
		return errors.Join(errs...)
	case len(releasing) > 0:
		return r.waitingOrTimeoutError("waiting for %s to be removed from the ownerReferences of its PVCs", releasing[0])
	case list != "" && op.Type == opDelete && r.attempt.timeSpentWaitingFor(list) < keptObjectsShownFor:
		return waitingError(list)
	case list != "":
		r.Log.Info("kept objects that have left an application", "application", r.record.Name, "objects", kept)
	}
	return nil
}

var errStillOwnsClaims = errors.New("the StatefulSet controller has not released its PVCs yet")

// prune deletes an object that has left the application, if it is the application's own and no other one wants it. It
// returns the reason if it keeps an object that an operator would expect to be deleted.
func (r *reconciler) prune(ctx context.Context, ref Ref) (keptBecause string, err error) {
	live, err := r.get(ctx, ref)
	if err != nil || live == nil {
		return "", err
	}
	claims := r.claims[r.normalizeRef(ref)]
	// The manifests of an application that no peer has may be outdated, so they are not applied again.
	current := slices.DeleteFunc(slices.Clone(claims), func(cl objectClaim) bool { return !r.isOnAPeer(cl.record) })
	switch {
	case len(current) > 0:
		return "", r.transferToOtherApplication(ctx, r.record, live, current)
	case deletionLosesData(ref) || isExemptFromPruning(live):
		r.Log.Info("not pruning an object that may hold data; delete it when nobody needs it", "application", r.record.Name, "object", ref.String())
		return "", nil
	case len(claims) > 0:
		other := claims[0].record
		if r.record.owns(ref, live) && other.checkFormat() == nil {
			err = r.handOver(ctx, other, live)
		}
		return fmt.Sprintf("it is also in application %s, which no peer has: see `controld applications`", other.Name), err
	case !r.record.owns(ref, live):
		return "someone else has created it", nil
	case storesGeneratedValues(live), r.chart.generatesValuesIn(ref):
		return "data may depend on its generated passwords or keys", nil
	}
	switch claim, err := r.releaseClaims(ctx, r.record.Name, live); {
	case err != nil:
		return "", err
	case claim == "":
		return "", r.delete(ctx, live)
	case isStatefulSet(ref):
		return "", errStillOwnsClaims
	default:
		return "deleting it would also delete PVC " + claim, nil
	}
}

// obsoleteObjects returns the recorded objects that the application no longer has, the last first.
func (r *reconciler) obsoleteObjects(op *operation, current []Ref) (obsolete []Ref) {
	keep := map[Ref]bool{}
	for _, ref := range current {
		keep[r.normalizeRef(ref)] = true
	}
	if op.Type != opDelete { // Packages of format 1 had hooks and crds/ as ordinary objects, and the application may need them.
		for _, o := range r.chart.CRDs {
			keep[r.normalizeRef(refOf(o))] = true
		}
		for _, o := range r.chart.Objects {
			if o.Hook != nil {
				keep[r.normalizeRef(refOf(o.Object))] = true
			}
		}
	}
	for _, ref := range slices.Backward(r.record.Objects) {
		if !keep[r.normalizeRef(ref)] {
			obsolete = append(obsolete, ref)
		}
	}
	return obsolete
}

// checkPruneAllowed confirms, just before anything is deleted, that no application has changed since the list of this round.
func (r *reconciler) checkPruneAllowed(ctx context.Context) error {
	if reason := r.record.Hold.Reason; reason != "" {
		return waitingError(reason)
	}
	now, err := ListFrom(ctx, r.recordStore())
	if err != nil {
		return err
	}
	changed := now[r.record.Name] == nil
	for name, record := range now {
		changed = changed || r.records[name] == nil || r.records[name].Stamp != record.Stamp
	}
	if changed {
		return waitingError("pruning waits for the latest change of the applications")
	}
	return nil
}
