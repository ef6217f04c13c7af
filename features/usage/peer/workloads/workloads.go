// Package workloads finds the Deployments, StatefulSets and DaemonSets that stay unavailable or keep crashing, and the
// pods without a controller that keep crashing. It does no I/O.
package workloads

import (
	"fmt"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/sets"
	appslisters "k8s.io/client-go/listers/apps/v1"
	"k8s.io/utils/ptr"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// The delays count checks, which are a minute apart. A step of the clock or a power-off therefore does not shorten them.
const (
	unavailableChecks = 10
	// startingChecks replaces unavailableChecks while a pod pulls its image or runs its init containers.
	startingChecks = 60
	// A workload keeps crashing if minCrashes new crashes were seen over at least crashingChecks.
	minCrashes, crashingChecks = 3, 5
	// recoveredChecks is how long a failing workload must be well before its warning ends.
	recoveredChecks = 2
)

// These limits bound the state and the decoding of pods when a large site fails as a whole.
const (
	maxRecords      = 5000
	maxNewSuspected = 1000
	// maxRecordsOfNamespace keeps one tenant from using up the records of all others.
	maxRecordsOfNamespace = 250
)

const kindDeployment, kindStatefulSet, kindDaemonSet, kindPod = "deployment", "statefulset", "daemonset", "pod"

func key(namespace, kind, name string) string { return namespace + "/" + kind + "/" + name }

// Cluster has the cached objects, which are only read.
type Cluster struct {
	Deployments  []*appsv1.Deployment
	StatefulSets []*appsv1.StatefulSet
	DaemonSets   []*appsv1.DaemonSet
	ReplicaSets  appslisters.ReplicaSetLister
	Pods         []*podtable.Row
	// OffNodes has the names of the nodes that are switched off on purpose, and DownNodes those of the others that are not Ready.
	OffNodes, DownNodes sets.Set[string]
}

// State has a record for each workload that is in trouble, by the subject of its warning. It is never modified, and survives
// encoding as JSON.
type State map[string]record

type record struct {
	UID types.UID `json:"uid"`
	// Began is when the trouble began, which is some minutes before its warning.
	Began time.Time `json:"began,omitzero"`
	// Unavailable counts the checks since the workload was available, or since MostAvailable last rose.
	Unavailable   int   `json:"unavailable,omitempty"`
	MostAvailable int32 `json:"mostAvailable,omitempty"`
	// Crashing counts the consecutive checks that found a crashing container, and Crashes those that found a new exit.
	Crashing  int       `json:"crashing,omitempty"`
	Crashes   int       `json:"crashes,omitempty"`
	LastCrash time.Time `json:"lastCrash,omitzero"`
	// Recovered counts the checks since a workload with a warning was last in trouble.
	Recovered int             `json:"recovered,omitempty"`
	Warning   *health.Warning `json:"warning,omitempty"`
}

// workload is what the kinds have in common. A pod counts as available, because only its crashes matter.
type workload struct {
	metav1.Object
	kind               string
	desired, available int32
}

// Next returns the state after a check.
func (s State) Next(c Cluster, now time.Time) State {
	troubled, next := findTroubledPods(c, now), State{}
	room, newSuspected, ofNamespace := maxRecords-len(s), 0, map[string]int{}
	for subject := range s {
		namespace, _, _ := strings.Cut(subject, "/")
		ofNamespace[namespace]++
	}
	for subject, w := range c.candidates(s, troubled) { // The random order gives each workload its turn within the limits.
		pods := troubled[subject]
		r, known := s[subject]
		if !known && ofNamespace[w.GetNamespace()] >= maxRecordsOfNamespace {
			continue
		}
		if !known && len(pods.suspects) > 0 {
			newSuspected++
		}
		if !known && (room <= 0 || len(pods.suspects) > 0 && newSuspected > maxNewSuspected) {
			continue
		}
		if r.UID != w.GetUID() {
			r = record{UID: w.GetUID()}
		}
		if r = r.next(w, pods, now); r.Unavailable > 0 || r.Crashing > 0 || r.Warning != nil {
			next[subject] = r
			if !known {
				room--
				ofNamespace[w.GetNamespace()]++
			}
		}
	}
	return next
}

// Warnings returns one warning for each failing workload, in no order.
func (s State) Warnings() (warnings []health.Warning) {
	for _, r := range s {
		if r.Warning != nil {
			warnings = append(warnings, *r.Warning)
		}
	}
	return warnings
}

// candidates returns the workloads that should run, and that are or were in trouble.
func (c Cluster) candidates(s State, troubled map[string]troubledPods) map[string]workload {
	found := map[string]workload{}
	add := func(w workload) {
		subject := key(w.GetNamespace(), w.kind, w.GetName())
		_, known := s[subject]
		if w.desired > 0 && w.GetDeletionTimestamp() == nil && (known || w.lacksPods(0) || len(troubled[subject].suspects) > 0) {
			found[subject] = w
		}
	}
	for _, d := range c.Deployments {
		if !d.Spec.Paused || d.Status.Replicas > 0 { // A Deployment that was created paused has no pods on purpose.
			add(workload{d, kindDeployment, ptr.Deref(d.Spec.Replicas, 1), d.Status.AvailableReplicas})
		}
	}
	for _, set := range c.StatefulSets {
		add(workload{set, kindStatefulSet, ptr.Deref(set.Spec.Replicas, 1), set.Status.AvailableReplicas})
	}
	for _, set := range c.DaemonSets {
		add(workload{set, kindDaemonSet, set.Status.DesiredNumberScheduled, set.Status.NumberAvailable})
	}
	for subject, pods := range troubled {
		if len(pods.suspects) > 0 && strings.Contains(subject, "/"+kindPod+"/") {
			add(workload{pods.suspects[0], kindPod, 1, 1})
		}
	}
	return found
}

// lacksPods reports whether fewer than half of the pods are available or excused.
func (w workload) lacksPods(excused int32) bool {
	return 2*(int64(w.available)+int64(excused)) < int64(w.desired)
}

// excused returns how many of the missing pods count as available. A DaemonSet lacks the pod of each absent node by design.
// The pods of other workloads should run elsewhere, and a node's warning does not say which of them cannot.
func (w workload) excused(pods troubledPods) int32 {
	switch {
	case w.kind != kindDaemonSet:
		return 0
	case w.available == 0:
		return pods.onOffNodes
	}
	return pods.onOffNodes + pods.onDownNodes
}

func (r record) next(w workload, pods troubledPods, now time.Time) record {
	switch {
	case !w.lacksPods(w.excused(pods)):
		r.Unavailable, r.MostAvailable = 0, 0
	case w.available > r.MostAvailable: // It is making progress, as a StatefulSet does that starts one pod after another.
		r.Unavailable, r.MostAvailable = 1, w.available
	default:
		r.Unavailable++
	}
	latest := pods.latestCrash(now)
	if latest == nil {
		r.Crashing, r.Crashes, r.LastCrash = 0, 0, time.Time{}
	} else if r.Crashing++; latest.at.After(r.LastCrash) {
		r.Crashes, r.LastCrash = r.Crashes+1, latest.at
	}

	if r.Began.IsZero() || r.Warning == nil && r.Unavailable == 0 && r.Crashing == 0 {
		r.Began = now
	}
	isCrashing := latest != nil && (r.Warning != nil || r.Crashes >= minCrashes && r.Crashing > crashingChecks)
	isUnavailable := r.Warning != nil && w.lacksPods(0) || r.Unavailable > startingChecks || r.Unavailable > unavailableChecks && !isStarting(pods.oldestUnready)
	if isCrashing || isUnavailable {
		warning := w.warning(latest, pods.oldestUnready)
		warning.Since = r.Began
		r.Warning, r.Recovered = &warning, 0
	} else if r.Warning != nil {
		if r.Recovered++; r.Recovered >= recoveredChecks {
			r.Warning, r.Recovered = nil, 0
		}
	}
	return r
}

// warning describes a workload that lacks pods, has a crash, or both.
func (w workload) warning(latest *crash, unready *podtable.Row) health.Warning {
	var facts []string
	pod := ""
	if unready != nil {
		pod = unready.Name
	}
	if w.lacksPods(0) {
		facts = append(facts, fmt.Sprintf("has %d of %d pods available", w.available, w.desired))
	}
	if latest != nil {
		pod = latest.pod
		exit := fmt.Sprintf("exited with code %d", latest.exitCode)
		if latest.outOfMemory {
			exit = "ran out of memory"
		}
		facts = append(facts, fmt.Sprintf("keeps crashing: container %s of pod %s %s, after %d restarts", latest.container, pod, exit, latest.restarts))
	}
	namespace, name := w.GetNamespace(), w.GetName()
	command := fmt.Sprintf("kubectl tripod why %s %s/%s", w.kind, namespace, name)
	switch { // why does not explain a DaemonSet itself.
	case w.kind == kindDaemonSet && pod != "":
		command = fmt.Sprintf("kubectl tripod why pod %s/%s", namespace, pod)
	case w.kind == kindDaemonSet:
		command = fmt.Sprintf("kubectl -n %s describe daemonset %s", namespace, name)
	}
	nextStep := "Run `" + command + "`."
	if latest != nil {
		nextStep += fmt.Sprintf(" For the container's last output, run `kubectl -n %s logs %s -c %s --previous`.", namespace, pod, latest.container)
	}
	return health.Newf(health.WorkloadFailing, "", "%s %s/%s %s", w.kind, namespace, name, strings.Join(facts, ", and ")).
		WithSubject(key(namespace, w.kind, name)).WithNextStep(nextStep)
}
