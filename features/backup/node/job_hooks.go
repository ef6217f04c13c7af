package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// jobHooks runs the hooks of one backup job.
type jobHooks struct {
	runner   *hookRunner
	job      sitebackup.BackupJob
	leader   hostapi.Target
	progress *progressTracker

	begun []podHooks
	// preSucceeded is set from the end of a successful runPre until runPost.
	preSucceeded bool
	// warnings describes the hooks that were skipped, or that failed with on-error Continue. After runPost, it includes
	// the warnings of the jobs that share the barrier.
	warnings, otherWarnings []string
	postErr                 error
}

type podHooks struct {
	pod       *v1.Pod
	pre, post *hook
	unlock    func()
}

func (b backup) newHooks() *jobHooks {
	return &jobHooks{runner: b.hooks, job: b.job, leader: b.gateway.leader(), progress: b.progress}
}

// runHooksOnly serves a job without volumes. Other nodes capture the volumes of its pods between the hooks.
func (b backup) runHooksOnly(ctx context.Context) error {
	pods, err := b.pods(ctx)
	if err != nil {
		return err
	}
	hooks := b.newHooks()
	preErr := hooks.runPre(ctx, pods)
	postErr := hooks.runPost(ctx)
	return cmp.Or(preErr, postErr)
}

// awaitOtherJobs waits at the job's barrier, if it has one.
func (j *jobHooks) awaitOtherJobs(ctx context.Context) error {
	if j.job.Barrier == "" {
		return nil
	}
	j.progress.setStep("waiting for the other jobs of its pods")
	request := sitebackup.BarrierRequest{Token: j.job.Barrier, Warning: fmt.Sprintf("%.2000s", strings.Join(j.warnings, "; "))}
	result, err := hostapi.Call(ctx, j.leader, sitebackup.BarrierRoute, request)
	if err != nil {
		return fmt.Errorf("wait for the other jobs of the pods: %w", err)
	}
	j.otherWarnings = result.Warnings
	return nil
}

// runPre runs the pre hooks in order. The caller must call runPost even if it fails.
func (j *jobHooks) runPre(ctx context.Context, pods []*v1.Pod) error {
	if err := j.awaitOtherJobs(ctx); err != nil {
		return err
	}
	planned, err := j.plan(ctx, pods)
	if err != nil {
		return err
	}
	for _, p := range planned {
		if err := j.begin(ctx, p); err != nil {
			return err
		}
	}
	if err := j.awaitOtherJobs(ctx); err != nil {
		return err
	}
	j.preSucceeded = true
	return nil
}

// begin saves a pod's post hook and runs its pre hook.
func (j *jobHooks) begin(ctx context.Context, p podHooks) (err error) {
	name := p.pod.Namespace + "/" + p.pod.Name
	if j.runner.budget.isSpent(j.job.Set, p.pod.Namespace) {
		return j.applyOnError(cmp.Or(p.pre, p.post), fmt.Errorf("the hooks of pod %s did not start, because those of its namespace "+
			"have run for %gh on this node: shorten them", name, maxHookTimeout.Hours()))
	}
	j.progress.setStep("running the pre hook of pod " + name)
	defer j.charge(p.pod, time.Now())
	if p.unlock, err = j.runner.pods.lock(ctx, nil, string(p.pod.UID)); err != nil {
		return err
	}
	j.begun = append(j.begun, p)
	_ = j.runner.runPending(ctx, p.pod.UID) // The post hook of an earlier backup comes first. Its failure is not this job's.
	if p.post != nil {
		if err := j.runner.savePending(p.pod, *p.post); err != nil {
			return fmt.Errorf("save the post hook of pod %s: %w", name, err)
		}
	}
	if p.pre == nil {
		return nil
	}
	_, err = j.runner.exec(ctx, p.pod, "pre", *p.pre)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, errContainerStopped) && p.post != nil {
		p.post.continueOnError = true // It may fail because it has nothing to undo.
	}
	return j.applyOnError(p.pre, err)
}

func (j *jobHooks) charge(pod *v1.Pod, started time.Time) {
	j.runner.budget.charge(j.job.Set, pod.Namespace, time.Since(started))
}

// plan returns the hooks of the running pods, so that no hook runs unless all are valid.
func (j *jobHooks) plan(ctx context.Context, pods []*v1.Pod) (planned []podHooks, err error) {
	if j.job.SkipHooks {
		return nil, nil
	}
	for _, pod := range pods {
		pre, preErr := parseHook(pod, "pre")
		post, postErr := parseHook(pod, "post")
		invalid := cmp.Or(preErr, postErr)
		if pre == nil && post == nil && invalid == nil {
			continue
		}
		running, err := runningContainers(ctx, j.runner.runtime, pod.UID)
		if err != nil {
			return nil, fmt.Errorf("run the hooks of pod %s/%s: %w", pod.Namespace, pod.Name, err)
		}
		canRun := func(h *hook) bool { return h != nil && running[h.Container] != "" }
		switch {
		case invalid != nil && len(running) > 0:
			j.runner.warn(pod, hookFailedReason, invalid.Error())
			return nil, invalid
		case canRun(pre) || canRun(post):
			planned = append(planned, podHooks{pod: pod, pre: pre, post: post})
		case !hasEnded(pod):
			j.warnings = append(j.warnings, fmt.Sprintf("the hooks of pod %s/%s were skipped, because %v", pod.Namespace, pod.Name, errContainerStopped))
		}
	}
	return planned, nil
}

func hasEnded(pod *v1.Pod) bool {
	return pod.Status.Phase == v1.PodSucceeded || pod.Status.Phase == v1.PodFailed
}

// runPost runs all post hooks that are due in reverse order, even if ctx is cancelled. It returns the first error, also
// when it is called again.
func (j *jobHooks) runPost(ctx context.Context) error {
	inStep := j.preSucceeded // Otherwise the end of this job fails the barrier.
	j.preSucceeded = false
	if inStep {
		j.postErr = j.awaitOtherJobs(ctx)
	}
	for _, p := range slices.Backward(j.begun) {
		err := j.end(ctx, p)
		j.postErr = cmp.Or(j.postErr, err)
	}
	j.begun = nil
	if inStep && j.postErr == nil {
		j.postErr = j.awaitOtherJobs(ctx)
		j.warnings = append(j.warnings, j.otherWarnings...)
	}
	return j.postErr
}

// end runs a pod's post hook.
func (j *jobHooks) end(ctx context.Context, p podHooks) error {
	defer p.unlock()
	if p.post == nil {
		return nil
	}
	j.progress.setStep("running the post hook of pod " + p.pod.Namespace + "/" + p.pod.Name)
	defer j.charge(p.pod, time.Now())
	return j.applyOnError(p.post, j.runner.runPending(context.WithoutCancel(ctx), p.pod.UID))
}

// applyOnError makes a warning of a failure that must not keep the volumes out of the backup. A container that does not
// run writes nothing, and its data is then needed most.
func (j *jobHooks) applyOnError(h *hook, err error) error {
	if err != nil && (h.continueOnError || errors.Is(err, errContainerStopped)) {
		j.warnings = append(j.warnings, err.Error())
		return nil
	}
	return err
}
