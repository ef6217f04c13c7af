package namespacerestore

import (
	"cmp"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/scheme"
)

// Action is what a restore does with an object.
type Action string

// The values of Action.
const (
	Create Action = "create"
	Revert Action = "revert"
	// Keep leaves an existing object as it is, and Skip leaves a deleted object deleted.
	Keep Action = "keep"
	Skip Action = "skip"
)

// Step is the part of a plan for one object.
type Step struct {
	Ref
	Action Action        `json:"action"`
	Fields []FieldChange `json:"fields,omitempty"`
	// Note explains the action. Warning says what the restore cannot bring back, and what to do about it.
	Note    string `json:"note,omitempty"`
	Warning string `json:"warning,omitempty"`
	// Done and Error are set by Cluster.Apply.
	Done  bool   `json:"done,omitempty"`
	Error string `json:"error,omitempty"`

	saved, live *object
	toCreate    *object
	// volume is reserved for the PVC before the PVC is created.
	volume *corev1.PersistentVolume
}

func (s *Step) writes() bool { return s.Action == Create || s.Action == Revert }

func (s *Step) warn(message string) {
	if s.Warning != "" {
		s.Warning += "; "
	}
	s.Warning += message
}

// Plan lists the steps of a restore in the order of execution.
type Plan struct {
	Namespace string  `json:"namespace"`
	Steps     []*Step `json:"steps"`

	// unfinished has the saved objects that an interrupted restore wrote without their owners and field managers.
	unfinished []*object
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

// Options select what a restore writes.
type Options struct {
	// OnlyDeleted keeps the objects that have changed.
	OnlyDeleted bool
	// Exclude has patterns of the form KIND[.GROUP][/NAME].
	Exclude []string
}

// NewPlan decides how to return the live namespace to its saved state.
func NewPlan(saved, live *State, options Options) (*Plan, error) {
	if err := checkRestorable(saved, live, options); err != nil {
		return nil, err
	}
	plan := &Plan{Namespace: saved.namespace, Steps: []*Step{}}
	written := map[Ref]bool{}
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
		case difference.Change == Deleted:
			step.planCreation(saved, live)
		default:
			step.planReversion(live, options)
		}
		plan.Steps, written[step.Ref] = append(plan.Steps, step), step.writes()
	}
	for _, ref := range saved.sortedRefs() {
		if o := live.objects[ref]; o != nil && isUnfinished(o) && !written[ref] && !slices.ContainsFunc(options.Exclude, ref.matches) {
			plan.unfinished = append(plan.unfinished, saved.objects[ref])
		}
	}
	slices.SortStableFunc(plan.Steps, func(a, b *Step) int { return cmp.Compare(a.phase(), b.phase()) })
	return plan, nil
}

func checkRestorable(saved, live *State, options Options) error {
	name := saved.namespace
	ref := Ref{kindNamespace, name}
	switch current := live.objects[ref]; {
	case saved.objects[ref].GetDeletionTimestamp() != nil:
		return fmt.Errorf("namespace %s was already being deleted at the time of the snapshot: choose an earlier snapshot", name)
	case current != nil && current.GetDeletionTimestamp() != nil:
		return fmt.Errorf("namespace %[1]s is still being deleted: set the reclaim policy of its remaining PersistentVolumes to Retain now, run `kubectl wait --for=delete namespace/%[1]s`, and try again", name)
	case current == nil && slices.ContainsFunc(options.Exclude, ref.matches):
		return fmt.Errorf("namespace %s is excluded and does not exist: create it first", name)
	case (name == metav1.NamespaceSystem || name == metav1.NamespacePublic) && !options.OnlyDeleted:
		return fmt.Errorf("%s holds the cluster's current CAs and settings, which must not be reverted: add --only-deleted", name)
	}
	refs := saved.sortedRefs()
	for _, pattern := range options.Exclude {
		if !slices.ContainsFunc(refs, func(r Ref) bool { return r.matches(pattern) }) {
			return fmt.Errorf("--exclude %q matches no object in the snapshot: use KIND or KIND/NAME as `controld snapshot diff` prints it", pattern)
		}
	}
	return nil
}

// stillDeletingError refuses a restore that would leave workloads without an object that they depend on.
func stillDeletingError(live *object) error {
	advice := ""
	if name := volumeName(live); name != "" {
		advice = fmt.Sprintf("to keep its data, set the reclaim policy of PersistentVolume %s to Retain now; then stop its pods, ", name)
	}
	return fmt.Errorf("%q is still being deleted: %swait until it is gone and try again, or leave it out with --exclude", refOf(live), advice)
}

func (s *Step) planCreation(saved, live *State) {
	switch {
	case hasFinished(s.saved):
		s.Note = "it had finished, and would run again"
		return
	case runsToCompletion(s.saved) && hasNodeNameFromUser(s.saved): // Such a pod cannot have a scheduling gate.
		s.Warning = "it may have finished since the snapshot, and would start at once because it names its node: create it again yourself if it should run"
		return
	case s.Kind == "VolumeSnapshot.snapshot.storage.k8s.io":
		s.Warning = "a new VolumeSnapshot would not have the old data: if its VolumeSnapshotContent was retained, create a VolumeSnapshot from that"
		return
	case live.creationDeletesVolumes(s.saved):
		s.Warning = "it would adopt more pods than it had replicas, scale down and delete their PVCs: delete those pods, which keeps their PVCs, and run the restore again"
		return
	}
	s.Action, s.toCreate = Create, forCreation(s.saved)
	switch {
	case s.Kind == kindClaim:
		s.planVolume(saved, live)
	case live.unavailableAddress(s.saved) != "":
		s.Warning = fmt.Sprintf("it requests the address %s, which is in no AddressPool now, so it stays pending: edit the Service, or repeat `controld readdress` if the site has moved", live.unavailableAddress(s.saved))
	case s.Kind == kindJob:
		s.Note = "it is suspended, because it may have finished since the snapshot: set spec.suspend to false to run it"
	case runsToCompletion(s.saved):
		s.Note = "it is not scheduled, because it may have finished since the snapshot: remove its scheduling gate " + restoredPodGate + " to run it"
	case s.Kind == kindPod:
		s.Note = "its containers run again from the start"
	case isAccountToken(s.saved):
		s.Note = "it gets a new token"
	case s.Kind == "Deployment.apps" && field(s.saved, "spec", "paused") == true:
		s.Warning = "it is paused, so it has no pods until you run `kubectl rollout resume`"
	}
}

func (s *Step) planReversion(live *State, options Options) {
	if was := volumeName(s.saved); was != "" && was != volumeName(s.live) {
		s.Warning = live.describeReplacedVolume(s.Name, was)
		return
	}
	autoscaled := live.isAutoscaled(s.live)
	if autoscaled {
		s.saved = s.saved.DeepCopy()
		copyField(s.saved, s.live, "spec", "replicas")
	}
	fields := changedFields(forUpdate(s.saved, s.live), s.live)
	switch {
	case options.OnlyDeleted:
		s.Note = "it has changed, and only deleted objects are restored"
	case s.Kind == kindPod, s.Kind == kindJob:
		s.Note = "existing pods and Jobs are not changed"
	case len(fields) == 0 && autoscaled:
		s.Note = "a HorizontalPodAutoscaler controls its replicas"
	case len(fields) == 0:
		s.Note = "its changes cannot be reverted"
	case live.unavailableAddress(s.saved) != "":
		s.Warning = fmt.Sprintf("reverting it would request the address %s, which is in no AddressPool now: undo any other change yourself", live.unavailableAddress(s.saved))
	case scalingDeletesVolumes(s.saved, s.live):
		s.Warning = "reverting it would scale it down and delete PVCs: scale it yourself, and run the restore again"
	default:
		s.Action, s.Fields = Revert, fields
		if s.Kind == kindSecret {
			s.Note = "a database or another service may still expect the current value"
		} else if isCustomResource(s.saved) {
			s.Note = "its operator acts on the old values, and may scale down or downgrade"
		}
	}
}

// isAutoscaled reports whether a HorizontalPodAutoscaler scales the workload. It leaves one with zero replicas alone.
func (s *State) isAutoscaled(workload *object) bool {
	if replicas, _ := field(workload, "spec", "replicas").(int64); replicas == 0 {
		return false
	}
	for ref, o := range s.objects {
		if ref.Kind == "HorizontalPodAutoscaler.autoscaling" && text(o, "spec", "scaleTargetRef", "kind") == workload.GetKind() &&
			text(o, "spec", "scaleTargetRef", "name") == workload.GetName() {
			return true
		}
	}
	return false
}

// runsToCompletion reports whether an object is a pod that ends when its containers succeed.
func runsToCompletion(o *object) bool {
	policy := corev1.RestartPolicy(text(o, "spec", "restartPolicy"))
	return refOf(o).Kind == kindPod && (policy == corev1.RestartPolicyNever || policy == corev1.RestartPolicyOnFailure)
}

func hasFinished(o *object) bool {
	switch refOf(o).Kind {
	case kindPod:
		phase := corev1.PodPhase(text(o, "status", "phase"))
		return phase == corev1.PodSucceeded || phase == corev1.PodFailed
	case kindJob:
		return slices.ContainsFunc(items(o, "status", "conditions"), func(c map[string]any) bool {
			return (c["type"] == "Complete" || c["type"] == "Failed") && c["status"] == "True"
		})
	}
	return false
}

func isCustomResource(o *object) bool { return !scheme.Scheme.Recognizes(o.GroupVersionKind()) }
