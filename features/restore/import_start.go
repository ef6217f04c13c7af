package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// startStage orders the held objects of all namespaces that start together.
type startStage int

const (
	notHeld startStage = iota
	// stageResources comes first, so that an operator finds its custom resources with their status and dependents.
	stageResources
	// stageProviders has the workloads of the namespaces with webhooks or APIServices.
	stageProviders
	// stageExtensions precedes the other workloads, because a webhook may have to add a sidecar to their pods.
	stageExtensions
	stageWorkloads
	// stageLast has Helm's records, without which `helm upgrade` refuses to run.
	stageLast
)

// startStageOf holds every object that runs pods, attracts traffic, intercepts requests or instructs an operator.
func startStageOf(o *object) startStage {
	kind, group := refOf(o).Kind, o.GroupVersionKind().Group
	switch _, revision := helmRevision(o); {
	case revision > 0:
		return stageLast
	case kind == kindAPIService, group == "admissionregistration.k8s.io":
		return stageExtensions
	case kind == kindQuota: // It must be in effect before an operator of any namespace creates pods.
		return stageResources
	case !isKubernetesGroup(group), kind == kindJob, kind == kindService && (isLoadBalancer(o) || field(o, "spec", "externalIPs") != nil):
		return stageResources
	case ruleFor(o).phase == phaseWorkloads, kind == kindAutoscaler, kind == kindIngress:
		return stageWorkloads
	}
	return notHeld
}

// StartOptions select what Start creates.
type StartOptions struct {
	// Namespaces is empty for all that are held.
	Namespaces []string
	// Exclude has patterns of the held objects to discard.
	Exclude []string
	// EmptyVolumes accepts PVCs that were never mounted for their data.
	EmptyVolumes bool
	// NoWait registers webhooks and APIServices before their pods are ready.
	NoWait bool
	// SkipFinalImport accepts a namespace that was still running in the old cluster when it was last imported.
	SkipFinalImport bool
}

// StartPlan lists the held objects that Start creates.
type StartPlan struct {
	Namespaces []*Plan `json:"namespaces"`

	options    StartOptions
	held       []*object // the Namespaces
	stages     map[startStage][]*Step
	dependents map[objectKey]*object
	// outdated has the namespaces that lack their final import.
	outdated []string
}

// PlanStart reads the held objects. It does not need the old cluster.
func (c *Cluster) PlanStart(ctx context.Context, options StartOptions) (*StartPlan, error) {
	list, err := c.core("namespaces", "").List(ctx, metav1.ListOptions{LabelSelector: importStateLabel})
	if err != nil {
		return nil, fmt.Errorf("list the imported namespaces: %w", err)
	}
	for _, name := range options.Namespaces {
		i := slices.IndexFunc(list.Items, func(o object) bool { return o.GetName() == name })
		if i < 0 {
			return nil, fmt.Errorf("namespace %q was not imported: check the name", name)
		}
		if list.Items[i].GetDeletionTimestamp() != nil {
			return nil, fmt.Errorf("namespace %s is being deleted: wait until it is gone, and import it again", name)
		}
	}
	plan := &StartPlan{Namespaces: []*Plan{}, options: options, stages: map[startStage][]*Step{}, dependents: map[objectKey]*object{}}
	seen := map[string]Ref{}
	for _, namespace := range list.Items {
		selected := len(options.Namespaces) == 0 || slices.Contains(options.Namespaces, namespace.GetName())
		if selected && importState(&namespace) != stateStarted && namespace.GetDeletionTimestamp() == nil {
			if err := c.addToStart(ctx, plan, &namespace, seen); err != nil {
				return nil, err
			}
		}
	}
	for i, namespace := range plan.held {
		if importState(namespace) != stateHeld { // An interrupted start has created some objects, which may have changed since.
			continue
		}
		if err := c.keepConflictingObjects(ctx, plan.Namespaces[i].Steps); err != nil {
			return nil, err
		}
	}
	if pattern, found := unmatchedPattern(slices.Collect(maps.Values(seen)), options.Exclude); found {
		return nil, fmt.Errorf("--exclude %q matches no held object: use KIND or KIND/NAME as the dry run prints it", pattern)
	}
	return plan, nil
}

func (c *Cluster) addToStart(ctx context.Context, plan *StartPlan, namespace *object, seen map[string]Ref) error {
	name := namespace.GetName()
	if importState(namespace) == stateCopying {
		return fmt.Errorf("the import of namespace %s is incomplete: run `controld import` again", name)
	}
	var empty []string
	err := forEachObject(ctx, c.core("persistentvolumeclaims", name), func(claim *object) error {
		if claim.GetAnnotations()[dataSourceKey] != "" {
			empty = append(empty, name+"/"+claim.GetName())
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(empty) > 0 && !plan.options.EmptyVolumes && importState(namespace) == stateHeld {
		return fmt.Errorf("these PVCs may lack their data: %s: run `controld import mount` for each and fill it if it is empty, or add --empty-volumes to use them as they are", strings.Join(empty, ", "))
	}
	held, err := c.readRecords(ctx, namespace, recordHeld)
	if err != nil {
		return err
	}
	if lacksHeldObjects(namespace, len(held)) {
		return fmt.Errorf("held objects of namespace %s are missing: restore the namespace from a snapshot or backup that has them, or run `controld import` again", name)
	}
	isProvider := slices.ContainsFunc(slices.Collect(maps.Values(held)), func(o *object) bool { return len(backends(o)) > 0 })
	steps := []*Step{}
	if running := namespace.GetAnnotations()[runningKey]; running != "" && importState(namespace) == stateHeld && !plan.options.SkipFinalImport {
		s := &Step{Ref: refOf(namespace), Action: Keep}
		s.warn("%s was running in the old cluster during the last import, so the start refuses this namespace", running)
		steps, plan.outdated = append(steps, s), append(plan.outdated, fmt.Sprintf("%s (%s)", name, running))
	}
	for _, id := range slices.Sorted(maps.Keys(held)) {
		if _, shared := seen[id]; shared {
			continue
		}
		s, stage := &Step{Ref: refOf(held[id]), Action: Create, saved: held[id]}, startStageOf(held[id])
		if slices.ContainsFunc(plan.options.Exclude, s.matches) {
			s.omit(noteExcluded)
		} else if s.Kind == kindJob && !hasFinished(s.saved) {
			s.Note = "it is suspended: set spec.suspend to false unless it has finished in the old cluster"
		}
		if stage == stageWorkloads && isProvider {
			stage = stageProviders
		}
		seen[id], steps, plan.stages[stage] = s.Ref, append(steps, s), append(plan.stages[stage], s)
	}
	quotas, err := c.heldQuotas(ctx, name, steps)
	if err != nil {
		return err
	}
	for _, s := range steps {
		s.restoredQuotas = quotas
	}
	copied, err := c.readRecords(ctx, namespace, recordCopied)
	if err != nil {
		return err
	}
	for _, o := range slices.AppendSeq(slices.Collect(maps.Values(held)), maps.Values(copied)) {
		if len(o.GetOwnerReferences()) > 0 {
			plan.dependents[keyOf(o)] = o
		}
	}
	plan.Namespaces, plan.held = append(plan.Namespaces, &Plan{Namespace: name, Steps: steps}), append(plan.held, namespace)
	return nil
}

// keepConflictingObjects warns of each held object whose name another object has taken since the import.
func (c *Cluster) keepConflictingObjects(ctx context.Context, steps []*Step) error {
	return inParallel(ctx, c, "looking for existing objects", steps, func(ctx context.Context, s *Step) error {
		if !s.writes() {
			return nil
		}
		live, err := c.lookUp(ctx, s.saved)
		if err != nil {
			return fmt.Errorf("read %s: %w", s.Ref, err)
		}
		if live != nil && live.GetDeletionTimestamp() == nil && differsFrom(s.saved, live) {
			s.live = live
			s.omit(noteExists)
			s.warn(warningDiffers)
		}
		return nil
	})
}

// Check returns the reason why Start would refuse the plan. A dry run can still list the held objects.
func (p *StartPlan) Check() error {
	if len(p.outdated) == 0 {
		return nil
	}
	return fmt.Errorf("these namespaces were running in the old cluster during their last import, so their later changes are missing: %s: "+
		"stop them there and repeat `controld import`, or add --skip-final-import to start the earlier copy", strings.Join(p.outdated, ", "))
}

// Start creates the held objects. After an error, a new plan completes the start.
func (c *Cluster) Start(ctx context.Context, plan *StartPlan, progress Progress) error {
	if err := plan.Check(); err != nil {
		return err
	}
	for _, namespace := range plan.held {
		if err := c.unmountVolumes(ctx, namespace.GetName()); err != nil {
			return err
		}
		if err := c.setImportState(ctx, namespace.GetName(), importState(namespace), stateStarting, false); err != nil {
			return err
		}
	}
	for stage := notHeld; stage <= stageLast; stage++ {
		for _, s := range plan.stages[stage] {
			if stage == stageExtensions && s.writes() && !plan.options.NoWait {
				if err := c.awaitBackends(ctx, s, progress); err != nil {
					return err
				}
			}
		}
		if err := c.createMissing(ctx, plan.stages[stage], progress); err != nil {
			return err
		}
		if stage != stageResources && stage != stageLast {
			continue
		}
		err := inParallel(ctx, c, "setting owners", slices.Collect(maps.Values(plan.dependents)), func(ctx context.Context, dependent *object) error {
			if err := retry.OnError(metadataBackoff, isTemporary, func() error { return c.addOwners(ctx, dependent) }); err != nil {
				return fmt.Errorf("set the owners of %s: %w", refOf(dependent), err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if err := c.completeFieldManagers(ctx, plan.stages[stageResources]); err != nil {
		return err
	}
	for _, namespace := range plan.held {
		if err := c.annotateNamespace(ctx, namespace.GetName(), map[string]string{heldCountKey: "", runningKey: ""}); err != nil {
			return err
		}
		for _, kind := range []recordType{recordHeld, recordCopied} {
			activity := "deleting the records of namespace " + namespace.GetName()
			if _, err := c.deleteSelected(ctx, activity, c.core("secrets", metav1.NamespaceSystem), kind.of(namespace)); err != nil {
				return err
			}
		}
		if err := c.setImportState(ctx, namespace.GetName(), stateStarting, stateStarted, false); err != nil {
			return err
		}
	}
	return nil
}

// completeFieldManagers repeats restoreMetadata, because the API ignores the field managers of another API version while
// the conversion webhook is down.
func (c *Cluster) completeFieldManagers(ctx context.Context, steps []*Step) error {
	return inParallel(ctx, c, "completing field managers", steps, func(ctx context.Context, s *Step) error {
		err := retry.OnError(metadataBackoff, isTemporary, func() error {
			live, err := c.lookUp(ctx, s.saved)
			if err != nil || live == nil || !isUnfinished(live) {
				return err
			}
			return c.restoreMetadata(ctx, s.saved)
		})
		if err != nil && s.Action != Skip {
			return fmt.Errorf("restore the field managers of %s: %w", s.Ref, err)
		}
		return nil
	})
}

// awaitBackends waits for the pods of a webhook or an APIService, without which it would fail requests cluster-wide.
func (c *Cluster) awaitBackends(ctx context.Context, s *Step, progress Progress) error {
	for _, b := range backends(s.saved) {
		if b.optional {
			continue
		}
		client := c.Client.Resource(discoveryv1.SchemeGroupVersion.WithResource("endpointslices")).Namespace(b.Namespace)
		var readErr error
		err := delay.PollFor(ctx, time.Second, c.RetryFor, func(ctx context.Context) (bool, error) {
			list, err := client.List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + b.Name})
			if ctx.Err() != nil && s.Error != "" { // The last answer stands.
				return false, nil
			}
			ready := err == nil && slices.ContainsFunc(list.Items, func(slice object) bool {
				return slices.ContainsFunc(items(&slice, "endpoints"), func(e map[string]any) bool { return field(&object{Object: e}, "conditions", "ready") != false })
			})
			problem := fmt.Sprintf("Service %s has no ready pod", b.NamespacedName)
			if readErr = err; err != nil {
				problem = fmt.Sprintf("the endpoints of Service %s cannot be read", b.NamespacedName)
			}
			if !ready && s.Error != problem {
				s.Error = problem
				progress(s, true)
			}
			return ready, nil
		})
		if err != nil && readErr != nil {
			return fmt.Errorf("%s was not created, because %s: %w", s.Ref, s.Error, readErr)
		}
		if err != nil {
			return fmt.Errorf("%s was not created, because %s: fix its pods, or add --no-wait if they need that object", s.Ref, s.Error)
		}
		s.Error = ""
	}
	return nil
}

// addOwners gives an object those of its old owners that exist by now.
func (c *Cluster) addOwners(ctx context.Context, saved *object) error {
	live, err := c.lookUp(ctx, saved)
	if err != nil || live == nil {
		return err
	}
	missing, err := c.currentOwners(ctx, saved)
	if err != nil {
		return err
	}
	missing = slices.DeleteFunc(missing, func(owner metav1.OwnerReference) bool {
		return owner.Controller != nil && *owner.Controller && metav1.GetControllerOfNoCopy(live) != nil ||
			slices.ContainsFunc(live.GetOwnerReferences(), func(has metav1.OwnerReference) bool { return has.UID == owner.UID })
	})
	if len(missing) == 0 {
		return nil
	}
	client, err := c.resource(live.GroupVersionKind(), live.GetNamespace())
	if err != nil {
		return err
	}
	return mergePatch(ctx, client, live.GetName(), "metadata", map[string]any{
		"resourceVersion": live.GetResourceVersion(), "ownerReferences": append(live.GetOwnerReferences(), missing...),
	})
}
