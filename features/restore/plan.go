package restore

import (
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
)

// Plan lists the steps of a restore in the order of execution.
type Plan struct {
	Namespace string  `json:"namespace"`
	Steps     []*Step `json:"steps"`

	// unfinished has the saved objects that an interrupted restore wrote without their owners and field managers.
	unfinished []*object
	// records has the import records to restore.
	records map[recordType][]*object
	// restoresStatus is set by an import, whose saved status is recent.
	restoresStatus bool
	// planner has the states from which NewPlan made the plan.
	planner    *planner
	exemptions []*webhookExemption
	// isChecked is set by Preflight.
	isChecked bool
}

// Warnings returns the number of steps with a warning.
func (p *Plan) Warnings() int { return p.count(func(s *Step) bool { return s.Warning != "" }) }

func (p *Plan) count(matches func(*Step) bool) (n int) {
	for _, step := range p.Steps {
		if matches(step) {
			n++
		}
	}
	return n
}

// stepForMessage returns the step of a saved object. It adds one that keeps the object if that has not changed.
func (p *Plan) stepForMessage(ref Ref) *Step {
	s := p.planner.steps[ref]
	if s == nil {
		s = &Step{Ref: ref, Action: Keep, saved: p.planner.saved.objects[ref], live: p.planner.live.objects[ref]}
		p.Steps, p.planner.steps[ref] = append(p.Steps, s), s
	}
	return s
}

// written returns the saved objects that this restore or an interrupted one has written so far.
func (p *Plan) written() []*object {
	written := slices.Clone(p.unfinished)
	for _, step := range p.Steps {
		if step.Done {
			written = append(written, step.saved)
		}
	}
	return written
}

// Options select what a restore writes.
type Options struct {
	// OnlyDeleted keeps the objects that have changed.
	OnlyDeleted bool
	// Exclude has patterns of the form KIND[.GROUP][/NAME].
	Exclude []string
	// Include has such patterns too. If there are any, other objects are left out, except a deleted Namespace.
	Include []string
}

func (o Options) selects(ref Ref) bool {
	return isIncluded(o.Include, ref) && !slices.ContainsFunc(o.Exclude, ref.matches)
}

func isIncluded(patterns []string, ref Ref) bool {
	return len(patterns) == 0 || slices.ContainsFunc(patterns, ref.matches)
}

func unmatchedPattern(refs []Ref, patterns []string) (pattern string, found bool) {
	for _, pattern := range patterns {
		if !slices.ContainsFunc(refs, func(r Ref) bool { return r.matches(pattern) }) {
			return pattern, true
		}
	}
	return "", false
}

// NewPlan decides how to return the live namespace to its saved state.
func NewPlan(saved, live *State, options Options) (*Plan, error) {
	if err := checkRestorable(saved, live, options); err != nil {
		return nil, err
	}
	plan := &Plan{Namespace: saved.namespace, Steps: []*Step{}}
	for _, difference := range Compare(saved, live) {
		step := &Step{Ref: difference.Ref, Action: Keep, saved: saved.objects[difference.Ref], live: live.objects[difference.Ref]}
		if difference.Change == Deleted || difference.Change == Unknown {
			step.Action = Skip
		}
		switch {
		case difference.Change == Added:
			step.Note = "it was created after the snapshot"
		case slices.ContainsFunc(options.Exclude, step.matches):
			step.Note = "it is excluded"
		case !isIncluded(options.Include, step.Ref) && (step.Kind != kindNamespace || step.live != nil):
			step.Note = "it is not included"
		case difference.Change == Unknown && step.Name == anyName:
			continue
		case difference.Change == Unknown:
			step.Warning = difference.Reason
		case step.saved.GetDeletionTimestamp() != nil:
			step.Note = "it was already being deleted at the time of the snapshot"
		case live.unserved[step.Kind] != "":
			return nil, fmt.Errorf("the snapshot has %q, but the cluster does not serve its kind in %s: install its CRD first, or add --exclude %s", step.Ref, live.unserved[step.Kind], step.Kind)
		case difference.Change == Deleted && step.live != nil:
			return nil, stillDeletingError(step.live)
		case difference.Change == Deleted && hasFinished(step.saved):
			step.Note = "it had finished, and would run again"
		case difference.Change == Deleted:
			step.Action, step.toCreate = Create, forCreation(step.saved)
		default:
			step.planReversion(live, options)
		}
		plan.Steps = append(plan.Steps, step)
	}
	plan.keepImportProgress(live)
	plan.planner = checkEffects(saved, live, plan.Steps, options)
	plan.planImportState(saved, live, options)
	written := map[Ref]bool{}
	for _, step := range plan.Steps {
		written[step.Ref] = step.writes()
	}
	for _, ref := range saved.sortedRefs() {
		if o := live.objects[ref]; o != nil && isUnfinished(o) && !written[ref] && options.selects(ref) {
			plan.unfinished = append(plan.unfinished, saved.objects[ref])
		}
	}
	slices.SortStableFunc(plan.Steps, compareSteps)
	return plan, nil
}

func checkRestorable(saved, live *State, options Options) error {
	name := saved.namespace
	ref := Ref{kindNamespace, name}
	switch current := live.objects[ref]; {
	case saved.objects[ref].GetDeletionTimestamp() != nil:
		return fmt.Errorf("namespace %s was already being deleted at the time of the snapshot: choose an earlier snapshot", name)
	case current != nil && current.GetDeletionTimestamp() != nil:
		return fmt.Errorf("namespace %[1]s is still being deleted: run `kubectl wait --for=delete namespace/%[1]s`, and try again; deleted volumes go to the trash, except those of other CSI drivers, whose PersistentVolumes need the reclaim policy Retain now", name)
	case current == nil && slices.ContainsFunc(options.Exclude, ref.matches):
		return fmt.Errorf("namespace %s is excluded and does not exist: create it first", name)
	case (name == metav1.NamespaceSystem || name == metav1.NamespacePublic) && !options.OnlyDeleted:
		return fmt.Errorf("%s holds the cluster's current CAs and settings, which must not be reverted: add --only-deleted", name)
	}
	refs := saved.sortedRefs()
	for flag, patterns := range map[string][]string{"--exclude": options.Exclude, "--include": options.Include} {
		if pattern, found := unmatchedPattern(refs, patterns); found {
			return fmt.Errorf("%s %q matches no object in the snapshot: use KIND or KIND/NAME as `controld snapshot diff` prints it", flag, pattern)
		}
	}
	return nil
}

// stillDeletingError refuses a restore that would leave workloads without an object that they depend on.
func stillDeletingError(live *object) error {
	advice := ""
	if name := volumeName(live); name != "" {
		advice = fmt.Sprintf("unless its volume goes to the trash, as local ones and those on Ceph do, set the reclaim policy of PersistentVolume %s to Retain now; then stop its pods, ", name)
	}
	return fmt.Errorf("%q is still being deleted: %swait until it is gone and try again, or leave it out with --exclude", refOf(live), advice)
}

func (s *Step) planReversion(live *State, options Options) {
	if was := volumeName(s.saved); was != "" && was != volumeName(s.live) {
		s.Warning = live.describeReplacedVolume(s.Name, was)
		return
	}
	saved, autoscaled := s.saved, live.isAutoscaled(s.live)
	if autoscaled {
		s.saved = s.saved.DeepCopy()
		copyField(s.saved, s.live, "spec", "replicas")
	}
	update := forUpdate(s.saved, s.live)
	fields, kept := changedFields(update, s.live), changedFields(saved, update)
	switch {
	// An interrupted restore may have written only the first part of a Service.
	case options.OnlyDeleted && (s.Kind != kindService || !isUnfinished(s.live)):
		s.Note = "it has changed, and only deleted objects are restored"
	case s.Kind == kindPod, s.Kind == kindJob:
		s.Note = "existing pods and Jobs are not changed"
	case len(fields) == 0 && autoscaled:
		s.Note = "a HorizontalPodAutoscaler controls its replicas"
	case len(fields) == 0:
		s.Note = "its changes cannot be reverted"
	default:
		if s.Action, s.Fields = Revert, fields; len(kept) > 0 {
			s.Note = "it keeps its current " + listPaths(kept)
		}
	}
}

func isCustomResource(o *object) bool { return !scheme.Scheme.Recognizes(o.GroupVersionKind()) }
