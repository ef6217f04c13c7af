//go:build system

package differential

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/utils/ptr"
)

// The nodes date their reports from longAgo, so that no backoff of a Job remains, and minReadySeconds has passed. A pod
// that is ready since the start of the test is not available during it, if its workload has longMinReadySeconds.
var (
	testStart = time.Now().Truncate(time.Minute)
	longAgo   = testStart.Add(-2 * longMinReadySeconds * time.Second)
)

const longMinReadySeconds = day / 2

func podCondition(pod *corev1.Pod, conditionType corev1.PodConditionType) *corev1.PodCondition {
	for i := range pod.Status.Conditions {
		if pod.Status.Conditions[i].Type == conditionType {
			return &pod.Status.Conditions[i]
		}
	}
	return nil
}

func isTerminal(pod *corev1.Pod) bool {
	return pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed
}

func isActive(pod *corev1.Pod) bool { return !isTerminal(pod) && pod.DeletionTimestamp == nil }

func isRunning(pod *corev1.Pod) bool { return isActive(pod) && pod.Status.Phase == corev1.PodRunning }

func isReady(pod *corev1.Pod) bool {
	c := podCondition(pod, corev1.PodReady)
	return c != nil && c.Status == corev1.ConditionTrue
}

func isLongReady(pod *corev1.Pod) bool {
	return isReady(pod) && podCondition(pod, corev1.PodReady).LastTransitionTime.Time.Before(testStart)
}

// isReleased reports whether only a finalizer keeps the pod.
func isReleased(pod *corev1.Pod) bool { return ptr.Deref(pod.DeletionGracePeriodSeconds, 1) == 0 }

func isTerminating(pod *corev1.Pod) bool { return pod.DeletionTimestamp != nil && !isReleased(pod) }

// nodeOf returns the node to which the pod is bound, or for which a DaemonSet has created it.
func nodeOf(pod *corev1.Pod) string {
	if pod.Spec.NodeName != "" || pod.Labels[appLabel] != agent {
		return pod.Spec.NodeName
	}
	return pod.Spec.Affinity.NodeAffinity.RequiredDuringSchedulingIgnoredDuringExecution.NodeSelectorTerms[0].MatchFields[0].Values[0]
}

// reachablePods returns the matching pods, except those on failed nodes, which report nothing.
func (r *run) reachablePods(match func(*corev1.Pod) bool) []twin[*corev1.Pod] {
	return find(r, func(pod *corev1.Pod) bool {
		node := r.views[ours].node(nodeOf(pod))
		return match(pod) && (nodeOf(pod) == "" || node != nil && nodeReadiness(node) == corev1.ConditionTrue)
	})
}

// binder places the pods of workloads during one action.
type binder struct {
	*run
	added map[string]int // by the node's name on Tripod's side
}

func (r *run) binder() binder { return binder{r, map[string]int{}} }

// bind places the pod on the node with the most room, unless it has one. It reports whether the pod has a node.
func (b binder) bind(pod twin[*corev1.Pod]) bool {
	if pod[ours].Spec.NodeName != "" || pod[ours].Spec.SchedulerName != testScheduler {
		return pod[ours].Spec.NodeName != ""
	}
	var best twin[*corev1.Node]
	mostRoom := 0
	for _, node := range find(b.run, func(node *corev1.Node) bool { return accepts(node, pod[ours]) }) {
		used := find(b.run, func(p *corev1.Pod) bool { return p.Spec.NodeName == node[ours].Name && !isTerminal(p) })
		if room := int(node[ours].Status.Allocatable.Pods().Value()) - len(used) - b.added[node[ours].Name]; room > mostRoom {
			best, mostRoom = node, room
		}
	}
	if mostRoom == 0 {
		return false
	}
	b.added[best[ours].Name]++
	var annotations map[string]string
	if pod[ours].Labels[appLabel] != agent { // The pods of a DaemonSet must stay interchangeable.
		// The costs differ, so a ReplicaSet has no tie to break, and their order is not that of the pods' ages.
		annotations = map[string]string{corev1.PodDeletionCost: strconv.Itoa(b.next() * 37 % 1009)}
	}
	b.both(func(i int, s *side) error {
		binding := &corev1.Binding{Name: pod[i].Name, Annotations: annotations, Target: corev1.ObjectReference{Kind: "Node", Name: best[i].Name}}
		return s.client.CoreV1().Pods(b.namespace).Bind(b.ctx, binding, metav1.CreateOptions{})
	})
	return true
}

func accepts(node *corev1.Node, pod *corev1.Pod) bool {
	if target := nodeOf(pod); target != "" {
		return node.Name == target
	}
	return !slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Effect != corev1.TaintEffectPreferNoSchedule })
}

// report is a change of a pod's status by its node.
type report func(pod *corev1.Pod, at metav1.Time)

func (r *run) report(pod twin[*corev1.Pod], change report) {
	n := r.next()
	update(r, pod, func(pod *corev1.Pod) {
		at := metav1.NewTime(longAgo.Add(time.Duration(n) * time.Second))
		if len(pod.Status.ContainerStatuses) == 0 {
			pod.Status.StartTime = &at
			pod.Status.ContainerStatuses = []corev1.ContainerStatus{{Name: "main", Image: pod.Spec.Containers[0].Image}}
		}
		change(pod, at)
		if pod.Status.Phase == corev1.PodRunning && pod.Status.PodIP == "" && pod.Labels[appLabel] != agent {
			pod.Status.PodIP = fmt.Sprintf("10.128.%d.%d", n/250, 1+n%250)
		}
	}, "status")
}

func setCondition(pod *corev1.Pod, c corev1.PodCondition) {
	if old := podCondition(pod, c.Type); old != nil {
		*old = c
	} else {
		pod.Status.Conditions = append(pod.Status.Conditions, c)
	}
}

func setState(pod *corev1.Pod, phase corev1.PodPhase, state corev1.ContainerState, ready corev1.ConditionStatus, at metav1.Time) {
	pod.Status.Phase = phase
	pod.Status.ContainerStatuses[0].State, pod.Status.ContainerStatuses[0].Ready = state, ready == corev1.ConditionTrue
	setCondition(pod, corev1.PodCondition{Type: corev1.PodReady, Status: ready, LastTransitionTime: at})
}

func becomeAvailable(pod *corev1.Pod, at metav1.Time) {
	setState(pod, corev1.PodRunning, corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: at}}, corev1.ConditionTrue, at)
}

func becomeReady(pod *corev1.Pod, at metav1.Time) {
	if pod.Labels[appLabel] == task || pod.Labels[appLabel] == cron { // A Job has no minReadySeconds.
		becomeAvailable(pod, at)
		return
	}
	becomeAvailable(pod, metav1.NewTime(testStart))
}

func becomeUnready(pod *corev1.Pod, at metav1.Time) {
	setState(pod, corev1.PodRunning, corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: at}}, corev1.ConditionFalse, at)
}

func failToPull(pod *corev1.Pod, at metav1.Time) {
	setState(pod, corev1.PodPending, corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "ImagePullBackOff"}}, corev1.ConditionFalse, at)
}

// exit ends the pod with an exit code.
func exit(code int32) report {
	return func(pod *corev1.Pod, at metav1.Time) {
		phase := corev1.PodFailed
		if code == 0 {
			phase = corev1.PodSucceeded
		}
		setState(pod, phase, corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{ExitCode: code, FinishedAt: at}}, corev1.ConditionFalse, at)
	}
}

// crash lets the container exit with a code, after which the restart policy applies.
func crash(code int32) report {
	return func(pod *corev1.Pod, at metav1.Time) {
		if policy := pod.Spec.RestartPolicy; policy == corev1.RestartPolicyNever || policy == corev1.RestartPolicyOnFailure && code == 0 {
			exit(code)(pod, at)
			return
		}
		setState(pod, corev1.PodRunning, corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "CrashLoopBackOff"}}, corev1.ConditionFalse, at)
		pod.Status.ContainerStatuses[0].RestartCount++
	}
}

func reject(pod *corev1.Pod, _ metav1.Time) {
	pod.Status.Phase, pod.Status.Reason, pod.Status.ContainerStatuses = corev1.PodFailed, "OutOfcpu", nil
}

func evictByNode(pod *corev1.Pod, at metav1.Time) {
	exit(137)(pod, at)
	pod.Status.Reason = "Evicted"
	setCondition(pod, corev1.PodCondition{Type: corev1.DisruptionTarget, Status: corev1.ConditionTrue, Reason: corev1.PodReasonTerminationByKubelet, LastTransitionTime: at})
}

// finishTermination does what a node does when the containers of a deleted pod have stopped. Only Jobs read the exit code.
func (r *run) finishTermination(pod twin[*corev1.Pod], code int32) {
	if ownerKind(pod[ours]) == "Job" && !isTerminal(pod[ours]) {
		r.report(pod, exit(code))
	}
	remove(r, pod, metav1.DeleteOptions{GracePeriodSeconds: new(int64(0))})
}

// addPodAction adds a step that acts on one matching pod.
func (g *generator) addPodAction(text string, match func(*corev1.Pod) bool, act func(*run, twin[*corev1.Pod])) {
	n := g.IntN(1000)
	g.add(text, func(r *run) {
		for _, pod := range pick(r.reachablePods(match), n) {
			act(r, pod)
			r.settle(r.title(pod[ours]))
		}
	})
}

// addReport adds a step in which a node reports a change of one matching pod, which is bound first if necessary.
func (g *generator) addReport(text string, match func(*corev1.Pod) bool, change report) {
	g.addPodAction(text, match, func(r *run, pod twin[*corev1.Pod]) {
		if r.binder().bind(pod) {
			r.report(pod, change)
		}
	})
}

func isPending(pod *corev1.Pod) bool { return isActive(pod) && pod.Status.Phase == corev1.PodPending }

func isUnready(pod *corev1.Pod) bool { return isActive(pod) && !isReady(pod) }

func (g *generator) addExit(code int32) {
	g.addReport(fmt.Sprint("a container exits with ", code), isActive, crash(code))
}

func (g *generator) addPodEvent() {
	code := oneOf[int32](g, 0, 143)
	g.repeat(1,
		choice{3, func() { g.addReport("a pod becomes available", isUnready, becomeAvailable) }},
		choice{2, func() { g.addReport("a pod becomes ready", isUnready, becomeReady) }},
		choice{3, func() { g.addReport("a pod is not ready", isActive, becomeUnready) }},
		choice{1, func() { g.addReport("a pod cannot pull its image", isPending, failToPull) }},
		choice{2, func() { g.addExit(1) }},
		choice{2, func() { g.addReport("a node rejects a pod", isPending, reject) }},
		choice{1, func() { g.addReport("a node evicts a pod", isRunning, evictByNode) }},
		choice{1, func() { g.addReport("a node's shutdown ends a pod", isRunning, exit(0)) }},
		choice{1, func() { g.addReport("a terminating pod is not ready", isTerminating, becomeUnready) }},
		choice{3, func() {
			g.addPodAction(fmt.Sprint("a terminating pod ends with ", code), isTerminating, func(r *run, pod twin[*corev1.Pod]) { r.finishTermination(pod, code) })
		}},
		choice{2, g.addPodDeletion},
		choice{2, g.addEviction},
	)
}

func (g *generator) addPodDeletion() {
	g.addPodAction("delete a pod", isActive, func(r *run, pod twin[*corev1.Pod]) { remove(r, pod, metav1.DeleteOptions{}) })
}

func (g *generator) addEviction() {
	g.addPodAction("evict a pod", isActive, func(r *run, pod twin[*corev1.Pod]) {
		if len(find(r, syncFailed)) > 0 { // The API server would decide by outdated counts.
			return
		}
		r.both(func(i int, s *side) error {
			return s.request(http.MethodPost, r.namespace, pod[i]).Name(pod[i].Name).SubResource("eviction").
				SetHeader("Content-Type", "application/json").
				Body([]byte(toJSON(policyv1.Eviction{APIVersion: "policy/v1", Kind: "Eviction", Name: pod[i].Name}))).Do(r.ctx).Error()
		})
	})
}

// addProgress adds a step in which the nodes work without faults for some time, which may end in the middle of a rollout.
func (g *generator) addProgress() {
	actions := oneOf(g, 1, 2, 4, 8)
	if !slices.ContainsFunc(g.steps, func(s step) bool { return s.text == progressText }) {
		actions = 8
	}
	g.add(progressText, func(r *run) {
		for range actions {
			if !r.finishTerminations() && !r.startPods() {
				return
			}
		}
	})
}

const progressText = "the nodes work"

// finishTerminations ends the terminating pods. Those of Jobs end one at a time, because each may decide the Job's result.
func (r *run) finishTerminations() bool {
	pods := r.reachablePods(isTerminating)
	if i := slices.IndexFunc(pods, func(pod twin[*corev1.Pod]) bool { return ownerKind(pod[ours]) == "Job" }); i >= 0 {
		pods = pods[i : i+1]
	}
	var titles []string
	for _, pod := range pods {
		r.finishTermination(pod, 143)
		titles = append(titles, r.title(pod[ours])+" is gone")
	}
	if len(pods) > 0 {
		r.settle(titles...)
	}
	return len(pods) > 0
}

// startPods makes all wanted pods available, or else one unwanted pod. A controller reacts by deleting unwanted pods,
// which would race with their start.
func (r *run) startPods() bool {
	var titles []string
	b := r.binder()
	for _, unwanted := range []bool{false, true} {
		for _, pod := range r.reachablePods(func(pod *corev1.Pod) bool {
			return isActive(pod) && !isLongReady(pod) && r.views[ours].isUnwanted(pod) == unwanted
		}) {
			if (!unwanted || len(titles) == 0) && b.bind(pod) {
				r.report(pod, becomeAvailable)
				titles = append(titles, r.title(pod[ours])+" is available")
			}
		}
	}
	if len(titles) > 0 {
		r.settle(titles...)
	}
	return len(titles) > 0
}

// isUnwanted reports whether the pod is outdated, or outside the ordinals of its StatefulSet.
func (v view) isUnwanted(pod *corev1.Pod) bool {
	for _, set := range objectsOf[*appsv1.StatefulSet](v) {
		if n := position(set, pod); metav1.IsControlledBy(pod, set) && (n < 0 || n >= *set.Spec.Replicas) {
			return true
		}
	}
	return v.isOutdated(pod)
}

// position returns the pod's ordinal, counted from the set's first.
func position(set *appsv1.StatefulSet, pod *corev1.Pod) int32 {
	ordinal, _ := strconv.Atoi(pod.Labels[appsv1.PodIndexLabel]) // Callers ignore the result for other pods.
	return int32(ordinal) - ptr.Deref(set.Spec.Ordinals, appsv1.StatefulSetOrdinals{}).Start
}

// isOutdated reports whether the pod's workload has another template.
func (v view) isOutdated(pod *corev1.Pod) bool {
	for _, it := range v.items {
		if template, _ := rolloutSpec(it.object); template != nil && template.Labels[appLabel] == pod.Labels[appLabel] {
			return template.Labels[versionLabel] != pod.Labels[versionLabel]
		}
	}
	return false
}

// rolloutSpec returns nil for an object that is no Deployment, StatefulSet or DaemonSet.
func rolloutSpec(o object) (template *corev1.PodTemplateSpec, minReadySeconds int32) {
	switch o := o.(type) {
	case *appsv1.Deployment:
		return &o.Spec.Template, o.Spec.MinReadySeconds
	case *appsv1.StatefulSet:
		return &o.Spec.Template, o.Spec.MinReadySeconds
	case *appsv1.DaemonSet:
		return &o.Spec.Template, o.Spec.MinReadySeconds
	}
	return nil, 0
}
