package peer_test

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/restore"
)

// An outcome has a namespace at three times, and the steps as the preview showed them.
type outcome struct {
	saved, before, after contents
	preview              map[ref]restore.Step
}

// restoreAndCheck reports whether the restore has stopped after the Namespace.
func (s scenario) restoreAndCheck(snapshot *restore.State, saved contents, options restore.Options) (isStopped bool) {
	o := outcome{saved: saved, before: s.settle(s.t, s.namespace), preview: map[ref]restore.Step{}}
	api, plan, err := s.plan(s.t, snapshot, options)
	if err != nil {
		if !o.hasRestrictions() || !strings.Contains(err.Error(), "would be rejected") {
			s.t.Fatalf("got the refusal %q, want one only for a restriction that exists", err)
		}
		return false
	}
	for _, step := range plan.Steps {
		o.preview[step.Ref] = *step
	}
	var order []ref
	err = api.Apply(s.t.Context(), plan, func(step *restore.Step, _ bool) { order = append(order, step.Ref) })
	o.after = s.settle(s.t, s.namespace)
	s.t.Logf("the restore ended with: %v", err)
	s.report(o.checkNothingIsLoosened(plan))
	if err != nil && strings.Contains(err.Error(), "only the Namespace was restored") {
		s.report(o.checkStop(plan))
		return true
	}
	problems := o.checkResult(plan, err)
	if err == nil {
		problems = slices.Concat(problems, o.checkObjects(), o.checkRestrictions(order))
	}
	s.report(problems)
	return false
}

func (s scenario) report(problems []string) {
	s.t.Helper()
	if len(problems) > 0 {
		s.t.Fatalf("%s", strings.Join(problems, "\n"))
	}
}

// checkStop checks a restore that says that it has written only the Namespace.
func (o outcome) checkStop(plan *restore.Plan) (problems []string) {
	for _, step := range plan.Steps {
		if step.Kind == "Namespace" && !strings.Contains(o.preview[step.Ref].Note, "the restore stops there") {
			problems = append(problems, "the plan did not say that the restore may stop after the Namespace")
		}
		if step.Error != "" && !strings.Contains(step.Error, "ValidatingAdmissionPolicy 'ban'") {
			problems = append(problems, fmt.Sprintf("%s has stopped the restore for a cause that the plan could know: %s", step.Ref, step.Error))
		}
	}
	for _, r := range o.after.usersRefs() {
		if paths := differingPaths(flatten(o.before[r]), flatten(o.after[r])); r.Kind != "Namespace" && (o.before[r] == nil || len(paths) > 0) {
			problems = append(problems, fmt.Sprintf("%s was written, with the differences %v", r, paths))
		}
	}
	return problems
}

// checkNothingIsLoosened holds at each moment of a restore: a limit has its earlier or its saved value, and the limits
// precede all other objects.
func (o outcome) checkNothingIsLoosened(plan *restore.Plan) (problems []string) {
	isLimit := func(r ref) bool { return r.Kind == "Namespace" || r.Kind == "ResourceQuota" || r.Kind == "LimitRange" }
	limits := func(o *object) string {
		return fmt.Sprint(o != nil, field(o, "spec", "hard"), field(o, "spec", "limits"), field(o, "metadata", "labels", enforceLabel))
	}
	for r, is := range o.after {
		if got := limits(is); isLimit(r) && got != limits(o.before[r]) && got != limits(o.saved[r]) {
			problems = append(problems, fmt.Sprintf("%s: got %s, want the earlier %s or the saved %s", r, got, limits(o.before[r]), limits(o.saved[r])))
		}
	}
	hasOthers := slices.ContainsFunc(plan.Steps, func(s *restore.Step) bool { return s.Done && !isLimit(s.Ref) })
	for _, step := range plan.Steps {
		writes := step.Action == restore.Create || step.Action == restore.Revert
		if hasOthers && writes && isLimit(step.Ref) && limits(o.after[step.Ref]) != limits(o.saved[step.Ref]) {
			problems = append(problems, fmt.Sprintf("other objects were restored before %s", step.Ref))
		}
	}
	return problems
}

// hasRestrictions reports whether something could reject objects before the restore has written anything.
func (o outcome) hasRestrictions() bool {
	return len(o.before.ofKind("ResourceQuota"))+len(o.before.ofKind("LimitRange")) > 0
}

// checkResult compares the steps' results with the preview.
func (o outcome) checkResult(plan *restore.Plan, applyErr error) (problems []string) {
	failures := 0
	for _, step := range plan.Steps {
		was := o.preview[step.Ref]
		writes := was.Action == restore.Create || was.Action == restore.Revert
		if step.Error != "" {
			failures++
			// A controller that has been waiting for a quota may take the room after the plan was made.
			lostRace := strings.Contains(step.Error, "exceeded quota") && o.hasRestrictions() && o.controllerHasCreated(step.Kind)
			if !lostRace && !strings.Contains(was.Warning, "it fails unless") {
				problems = append(problems, fmt.Sprintf("%s failed, which the plan did not predict: %s", step.Ref, step.Error))
			}
		} else if step.Action != was.Action || applyErr == nil && step.Done != writes {
			problems = append(problems, fmt.Sprintf("%s: got %s with done=%t, want %s", step.Ref, step.Action, step.Done, was.Action))
		}
		// The API's own warnings need a namespace for a dry run.
		warning, _, _ := strings.Cut(step.Warning, "the API warns: ")
		for clause := range strings.SplitSeq(warning, "; ") {
			if !strings.Contains(was.Warning, clause) {
				problems = append(problems, fmt.Sprintf("%s: got the warning %q, which the plan lacks", step.Ref, clause))
			}
		}
		isRejected := strings.Contains(was.Warning, "would be rejected") && !o.hasRestrictions()
		if isRejected || was.Action == restore.Skip && strings.Contains(was.Warning, "Pod Security") && len(o.before) == 0 {
			problems = append(problems, fmt.Sprintf("%s is kept out by a restriction that the restore creates: %s", step.Ref, was.Warning))
		}
	}
	if (applyErr != nil) != (failures > 0) {
		problems = append(problems, fmt.Sprintf("got the error %v with %d failed steps", applyErr, failures))
	}
	return problems
}

func (o outcome) controllerHasCreated(kind string) bool {
	return slices.ContainsFunc(o.after.ofKind(kind), func(is *object) bool { return !isUsers(is) && o.before[refOf(is)] == nil })
}

// assignedFields are set by the cluster, and mean nothing to a user.
var assignedFields = regexp.MustCompile(`controller-uid$|^data\.(token|ca\.crt|namespace)$|^metadata\.annotations\.(` +
	`deployment\.kubernetes\.io/revision|deprecated\.daemonset\.template\.generation|kubernetes\.io/service-account\.uid|` +
	`pv\.kubernetes\.io/|volume\.(beta\.)?kubernetes\.io/storage-provisioner)`)

// flatten returns the values that a user sees in an object, by path.
func flatten(o *object) map[string]string {
	values := map[string]string{}
	if o == nil {
		return values
	}
	var walk func(path string, value any)
	walk = func(path string, value any) {
		switch value := value.(type) {
		case map[string]any:
			for key, item := range value {
				walk(path+"."+key, item)
			}
		case []any:
			for i, item := range value {
				walk(fmt.Sprintf("%s[%d]", path, i), item)
			}
		default:
			if value != nil && !assignedFields.MatchString(path) {
				values[path] = fmt.Sprint(value)
			}
		}
	}
	for key, value := range o.Object {
		if key != "metadata" && key != "status" {
			walk(key, value)
		}
	}
	walk("metadata.labels", field(o, "metadata", "labels"))
	walk("metadata.annotations", field(o, "metadata", "annotations"))
	for _, owner := range o.GetOwnerReferences() {
		values["owner "+ownerRef(owner).String()] = "yes"
	}
	return values
}

func differingPaths(a, b map[string]string) []string {
	paths := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool { return a[path] == b[path] })
}

// explanations has the words with which a plan names a difference. OLD stands for the saved value.
var explanations = []struct {
	path  *regexp.Regexp
	words string
}{
	{path: regexp.MustCompile(`[nN]odePort$`), words: "node port OLD "},
	{path: regexp.MustCompile(`^spec\.clusterIP`), words: "cluster IP OLD "},
	{path: regexp.MustCompile(givenAddress), words: "load balancer address"},
	{path: regexp.MustCompile(`^spec\.suspend$`), words: "suspended"},
	{path: regexp.MustCompile(`^spec\.schedulingGates`), words: "scheduling gate"},
	{path: regexp.MustCompile(`limit-ranger$|\.resources\.`), words: "a LimitRange gives it"},
	{path: regexp.MustCompile(`^spec\.imagePullSecrets`), words: "spec.imagePullSecrets"},
	{path: regexp.MustCompile(`^spec\.(volumeName|storageClassName)$`), words: "it is bound to its old volume"},
	{path: regexp.MustCompile(`^owner `), words: "owner"},
}

func isNamed(step restore.Step, path, old string) bool {
	text := step.Note + "; " + step.Warning
	for _, e := range explanations {
		if e.path.MatchString(path) && strings.Contains(text, strings.Replace(e.words, "OLD", old, 1)) {
			return true
		}
	}
	return strings.Contains(text, path)
}

// allocatedFields stay as they are in a Service that exists.
var allocatedFields = regexp.MustCompile(`^spec\.(clusterIP|healthCheckNodePort)|` + givenAddress)

// checkObjects compares each object with the snapshot or, where the plan leaves it alone, with its state before the restore.
func (o outcome) checkObjects() (problems []string) {
	all := contents{}
	maps.Copy(all, o.before)
	maps.Copy(all, o.saved)
	for _, r := range all.usersRefs() {
		step, hasStep := o.preview[r]
		want, before, got := flatten(o.saved[r]), flatten(o.before[r]), flatten(o.after[r])
		if step.Action == restore.Keep || step.Action == restore.Skip {
			if want = before; step.Note+step.Warning == "" {
				problems = append(problems, fmt.Sprintf("%s: got %s without a reason", r, step.Action))
			}
		}
		if !hasStep && (o.saved[r] == nil || o.before[r] == nil) {
			problems = append(problems, fmt.Sprintf("%s was added or deleted, but the plan does not name it", r))
			continue
		}
		for _, path := range differingPaths(want, got) {
			owner, isOwner := strings.CutPrefix(path, "owner ")
			switch {
			case isNamed(step, path, want[path]):
			case allocatedFields.MatchString(path) && before[path] != "" && (got[path] == before[path] || path == "metadata.annotations."+givenAddress):
			case isOwner && o.before[r] != nil && o.isOwnerOfInterruptedRestore(r, owner):
			default:
				problems = append(problems, fmt.Sprintf("%s (%s): got %q for %s, want %q", r, step.Action, got[path], path, want[path]))
			}
		}
	}
	return problems
}

// isOwnerOfInterruptedRestore reports whether an object that an earlier run has created has its saved owner if that exists.
func (o outcome) isOwnerOfInterruptedRestore(r ref, owner string) bool {
	isRestored := slices.ContainsFunc(o.before[r].GetManagedFields(), func(e metav1.ManagedFieldsEntry) bool { return e.Manager == "controld-restore" })
	exists := slices.ContainsFunc(o.after.usersRefs(), func(other ref) bool { return other.String() == owner })
	return isRestored && flatten(o.saved[r])["owner "+owner] != "" && exists == (flatten(o.after[r])["owner "+owner] != "")
}

// newPods returns the pods that controllers have created for the workloads that the restore has created.
func (o outcome) newPods() []*object {
	return slices.DeleteFunc(o.after.ofKind("Pod"), func(pod *object) bool {
		top := pod
		for o.before[refOf(top)] == nil && metav1.GetControllerOf(top) != nil {
			top = o.after[ownerRef(*metav1.GetControllerOf(top))]
		}
		return top == pod || o.before[refOf(top)] != nil || o.preview[refOf(top)].Action != restore.Create
	})
}

// checkRestrictions checks that each restriction was in effect before the restored workloads got pods.
func (o outcome) checkRestrictions(order []ref) (problems []string) {
	pods := o.newPods()
	bare := len(slices.DeleteFunc(o.after.ofKind("Pod"), func(pod *object) bool { return !isUsers(pod) }))
	for _, quota := range o.after.ofKind("ResourceQuota") {
		if limit, err := strconv.Atoi(flatten(quota)["spec.hard.pods"]); err == nil && len(pods) > max(0, limit-bare) {
			problems = append(problems, fmt.Sprintf("got %d new pods beside %d others, want at most the %d of %s", len(pods), bare, limit, refOf(quota)))
		}
	}
	limitsContainers := slices.ContainsFunc(o.after.ofKind("LimitRange"), func(l *object) bool { return flatten(l)["spec.limits[0].type"] == "Container" })
	level := o.after.ofKind("Namespace")[0].GetLabels()["pod-security.kubernetes.io/enforce"]
	for _, pod := range pods {
		values := flatten(pod)
		for restriction, isViolated := range map[string]bool{
			"a LimitRange":         limitsContainers && values["spec.containers[0].resources.limits.cpu"] == "",
			"Pod Security":         level != "privileged" && values["spec.hostPID"] == "true",
			"the admission policy": field(o.after[ref{Kind: "ConfigMap", Name: "a"}], "data", "risky") == "deny" && pod.GetLabels()["risky"] == "r1",
		} {
			if isViolated {
				problems = append(problems, fmt.Sprintf("%s was admitted without %s", refOf(pod), restriction))
			}
		}
	}
	firstPod := slices.IndexFunc(order, func(r ref) bool { return r.Kind == "Pod" || r.Kind == "Deployment.apps" })
	if firstPod >= 0 && slices.ContainsFunc(order[firstPod:], func(r ref) bool { return r.Kind == "NetworkPolicy.networking.k8s.io" }) {
		problems = append(problems, fmt.Sprintf("got the order %v, want the network policies before the pods", order))
	}
	return problems
}
