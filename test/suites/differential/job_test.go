//go:build system

package differential

import (
	"fmt"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
)

func jobHistory(g *generator) {
	g.addNodes(2)
	for range 2 { // A Job often ends after a few steps.
		addCreate(g, g.job())
		g.repeat(10, choice{3, g.editJob}, choice{4, g.addProgress}, choice{7, g.addJobExit}, choice{4, g.addPodEvent}, choice{1, g.addNodeEvent})
		addDelete[*batchv1.Job](g, task)
		g.addProgress()
	}
}

func (g *generator) addJobExit() { g.addExit(oneOf[int32](g, 0, 0, 0, 1, 1, 42)) }

func (g *generator) job() *batchv1.Job {
	job := &batchv1.Job{Name: task, Spec: g.jobSpec(task)}
	job.Spec.Suspend = new(g.oneIn(10))
	job.Spec.TTLSecondsAfterFinished = oneOf(g, nil, nil, new(int32(day)), new(int32(0)))
	job.Spec.ActiveDeadlineSeconds = oneOf(g, nil, new(int64(day)))
	if g.oneIn(30) {
		job.Spec.ManagedBy = new("example.com/other")
	}
	return job
}

func (g *generator) jobSpec(app string) batchv1.JobSpec {
	spec := batchv1.JobSpec{
		Template: g.template(app), Parallelism: new(g.between(1, 3)), Completions: new(g.between(2, 4)), BackoffLimit: new(g.between(0, 3)),
		PodReplacementPolicy: oneOf(g, nil, new(batchv1.Failed), new(batchv1.TerminatingOrFailed)),
	}
	spec.Template.Spec.RestartPolicy = corev1.RestartPolicyNever
	if g.oneIn(2) {
		spec.CompletionMode = new(batchv1.IndexedCompletion)
		if g.oneIn(2) {
			spec.BackoffLimitPerIndex, spec.MaxFailedIndexes = new(g.between(0, 1)), oneOf(g, nil, new(g.between(0, 2)))
			spec.BackoffLimit = oneOf(g, nil, nil, spec.BackoffLimit)
		}
		if g.oneIn(3) {
			spec.SuccessPolicy = &batchv1.SuccessPolicy{Rules: []batchv1.SuccessPolicyRule{oneOf(g,
				batchv1.SuccessPolicyRule{SucceededCount: new(g.between(1, 2))},
				batchv1.SuccessPolicyRule{SucceededIndexes: new(oneOf(g, "0", "1", "0-1"))},
				batchv1.SuccessPolicyRule{SucceededIndexes: new("0-1"), SucceededCount: new(int32(1))},
			)}}
		}
	} else if g.oneIn(3) {
		spec.Completions = nil
	}
	if g.oneIn(2) {
		spec.PodFailurePolicy, spec.PodReplacementPolicy = g.podFailurePolicy(spec.BackoffLimitPerIndex != nil), nil
	} else if spec.BackoffLimitPerIndex == nil && g.oneIn(2) {
		spec.Template.Spec.RestartPolicy = corev1.RestartPolicyOnFailure
	}
	return spec
}

func (g *generator) podFailurePolicy(perIndex bool) *batchv1.PodFailurePolicy {
	actions := []batchv1.PodFailurePolicyAction{batchv1.PodFailurePolicyActionIgnore, batchv1.PodFailurePolicyActionCount, batchv1.PodFailurePolicyActionFailJob}
	if perIndex {
		actions = append(actions, batchv1.PodFailurePolicyActionFailIndex)
	}
	policy := &batchv1.PodFailurePolicy{}
	for range g.between(1, 2) {
		rule := batchv1.PodFailurePolicyRule{Action: oneOf(g, actions...)}
		if g.oneIn(3) {
			rule.OnPodConditions = []batchv1.PodFailurePolicyOnPodConditionsPattern{{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue}}
		} else {
			rule.OnExitCodes = &batchv1.PodFailurePolicyOnExitCodesRequirement{
				ContainerName: oneOf(g, nil, new("main")), Values: oneOf(g, []int32{42}, []int32{1, 143}),
				Operator: oneOf(g, batchv1.PodFailurePolicyOnExitCodesOpIn, batchv1.PodFailurePolicyOnExitCodesOpNotIn),
			}
		}
		policy.Rules = append(policy.Rules, rule)
	}
	return policy
}

func (g *generator) editJob() {
	type T = *batchv1.Job
	undecided := func(_ *run, job T) bool { return !isDecided(job) }
	g.repeat(1,
		choice{4, func() { addSet(g, task, "parallelism", g.between(0, 4), undecided, hasNoTies) }},
		choice{2, func() { addSet(g, task, "suspend", true, undecided) }},
		choice{4, func() { addSet(g, task, "suspend", false, func(_ *run, job T) bool { return *job.Spec.Suspend }) }},
		choice{1, func() { addSet(g, task, "backoffLimit", g.between(0, 3), undecided) }},
		choice{2, g.addJobResize},
		choice{1, func() {
			// A second is shorter than a round, so the deadline has passed.
			addSet(g, task, "activeDeadlineSeconds", 1, func(_ *run, job T) bool { return !*job.Spec.Suspend && !isDecided(job) })
		}},
	)
}

// hasNoTies reports whether the order in which the Job gives up its pods is defined. Ready pods differ in their times.
func hasNoTies(r *run, job *batchv1.Job) bool {
	return len(find(r, func(pod *corev1.Pod) bool { return metav1.IsControlledBy(pod, job) && isUnready(pod) })) <= 1
}

func (g *generator) addJobResize() {
	size := g.between(2, 4)
	g.add(fmt.Sprint("set completions and parallelism of an indexed Job to ", size), func(r *run) {
		for _, job := range find(r, func(job *batchv1.Job) bool {
			return job.Name == task && job.DeletionTimestamp == nil && *job.Spec.CompletionMode == batchv1.IndexedCompletion && !isDecided(job)
		}) {
			patch(r, job, types.MergePatchType, fmt.Sprintf(`{"spec":{"completions":%d,"parallelism":%[1]d}}`, size))
			r.settle()
		}
	})
}
