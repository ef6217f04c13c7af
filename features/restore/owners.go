package restore

import (
	"context"
	"fmt"
	"slices"
	"sync"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
)

// isUnfinished reports whether a restore has written the object, and restoreMetadata has not followed yet.
func isUnfinished(live *object) bool {
	return slices.ContainsFunc(live.GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return e.Manager == fieldManager })
}

// restoreAllMetadata runs restoreMetadata for the objects. A restore warns of each update that admission rejects, and goes
// on, because repeating the command would not help.
func (c *Cluster) restoreAllMetadata(ctx context.Context, plan *Plan, written []*object, progress Progress) error {
	var mu sync.Mutex
	return inParallel(ctx, c, "restoring owners and field managers", written, func(ctx context.Context, saved *object) error {
		err := retry.OnError(metadataBackoff, isTemporary, func() error { return c.restoreMetadata(ctx, saved) })
		if err == nil {
			return nil
		}
		if !plan.isChecked || !isDenial(err) {
			return fmt.Errorf("restore the owners and field managers of %q: %w: run the command again", refOf(saved), err)
		}
		mu.Lock()
		defer mu.Unlock()
		if s := plan.warnOfRejectedMetadata(saved, err); s.Done {
			progress(s, false)
		}
		return nil
	})
}

// checkUnfinishedMetadata predicts restoreAllMetadata for the objects that an interrupted restore has written.
func (c *Cluster) checkUnfinishedMetadata(ctx context.Context, plan *Plan) error {
	var mu sync.Mutex
	return inParallel(ctx, c, "checking the plan", plan.unfinished, func(ctx context.Context, saved *object) error {
		err := retry.OnError(retry.DefaultRetry, isConcurrentWrite, func() error { return c.restoreMetadata(ctx, saved, metav1.DryRunAll) })
		if isDenial(err) {
			mu.Lock()
			defer mu.Unlock()
			plan.warnOfRejectedMetadata(saved, err)
		}
		return ctx.Err()
	})
}

func (p *Plan) warnOfRejectedMetadata(saved *object, err error) *Step {
	s := p.stepForMessage(refOf(saved))
	s.warn("it does not get its owners and field managers back until you fix this and run the restore again: %s", s.describe(err))
	return s
}

// restoreMetadata gives a restored object its field managers and, if it was created again, its owners. This is the last
// step, because dependents are created before their owners: an operator must find its Secrets and PVCs when it starts.
func (c *Cluster) restoreMetadata(ctx context.Context, saved *object, dryRun ...string) error {
	client, err := c.resource(saved.GroupVersionKind(), saved.GetNamespace())
	if err != nil {
		return err
	}
	live, err := client.Get(ctx, saved.GetName(), metav1.GetOptions{})
	if apierrors.IsNotFound(err) { // Its controller has already removed it.
		return nil
	}
	if err != nil {
		return err
	}
	var owners []metav1.OwnerReference
	if live.GetUID() != saved.GetUID() && len(live.GetOwnerReferences()) == 0 {
		if owners, err = c.currentOwners(ctx, saved); err != nil {
			return err
		}
	}
	patch, err := metadataPatch(saved, live, owners)
	if err == nil {
		// Another manager's name keeps the new owner references from marking the object as unfinished.
		options := metav1.PatchOptions{FieldManager: fieldManager + "-owners", DryRun: dryRun}
		_, err = client.Patch(keepingSize(ctx, saved), saved.GetName(), types.MergePatchType, patch, options)
	}
	return err
}

// keepingSize is for the update of an object. LimitRanger would check the size of a PVC again, which no restore changes.
func keepingSize(ctx context.Context, o *object) context.Context {
	if refOf(o).Kind != kindClaim {
		return ctx
	}
	return admissionskip.With(ctx, admissionskip.LimitRanger)
}

// currentOwners returns the saved owner references with the current UIDs. It leaves out owners that are missing or being
// deleted, because the garbage collector would then delete the object. The same goes for a finished Job or pod, which a
// TTL or a history limit is about to delete.
func (c *Cluster) currentOwners(ctx context.Context, saved *object) ([]metav1.OwnerReference, error) {
	var owners []metav1.OwnerReference
	for _, ref := range saved.GetOwnerReferences() {
		var owner *object
		client, err := c.resource(schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind), saved.GetNamespace())
		if err == nil {
			owner, err = client.Get(ctx, ref.Name, metav1.GetOptions{})
		}
		switch {
		case meta.IsNoMatchError(err), apierrors.IsNotFound(err):
		case err != nil:
			return nil, err
		case owner.GetDeletionTimestamp() == nil && !hasFinished(owner):
			ref.UID = owner.GetUID()
			owners = append(owners, ref)
		}
	}
	return owners, nil
}

// noteLostOwners names the owners that an object to create may not get back.
func (p *Plan) noteLostOwners() {
	for _, s := range p.Steps {
		if s.Action != Create {
			continue
		}
		for _, owner := range ownerRefs(s.saved) {
			isSaved := slices.ContainsFunc(p.planner.saved.ofKind(owner.Kind), func(o *object) bool { return o.GetName() == owner.Name })
			if result := p.planner.result(owner); isSaved && (result == nil || hasFinished(result)) {
				s.note("it may lose its owner %s, which has finished or is not restored", owner)
			}
		}
	}
}

// noteChangedOwners names the existing objects whose owners differ from the snapshot. They stay as they are, because
// removing an owner is the usual way to keep an object from being deleted with it.
func (p *Plan) noteChangedOwners() {
	for _, ref := range p.planner.saved.sortedRefs() {
		saved, live := p.planner.saved.objects[ref], p.planner.live.objects[ref]
		if live == nil || isUnfinished(live) || !p.planner.options.selects(ref) || slices.Equal(ownerRefs(saved), ownerRefs(live)) {
			continue
		}
		p.stepForMessage(ref).note("its owners have changed since the snapshot, and are not reverted")
	}
}

func ownerRefs(o *object) (refs []Ref) {
	for _, owner := range o.GetOwnerReferences() {
		refs = append(refs, Ref{schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).GroupKind().String(), owner.Name})
	}
	slices.SortFunc(refs, Ref.compare)
	return refs
}
