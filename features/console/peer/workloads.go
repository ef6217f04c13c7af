package peer

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/console/consoleapi"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

const maxEvents = 100

// readWorkloads returns the workloads that the user may list, in all namespaces. A CronJob stands for its Jobs.
func (b *builder) readWorkloads(ctx context.Context) (visible []*workload) {
	if b.seesNothing() {
		return nil
	}
	all := b.controllers.get(ctx, none{})
	b.known("all workloads", all.err)
	for _, list := range [][]*workload{all.value.sorted, b.summaryOfPods(ctx).standalone} {
		for _, w := range list {
			if w.cronJob == "" && (b.site || b.mayList(w.Namespace, consoleapi.KindResources[w.Kind])) {
				visible = append(visible, w)
			}
		}
	}
	return visible
}

func (b *builder) addWorkloads(context.Context) {
	b.denyUnlistable(slices.SortedFunc(maps.Values(consoleapi.KindResources), func(x, y consoleapi.Resource) int { return cmp.Compare(x.Name, y.Name) })...)
	counts := map[string]*consoleapi.Count{}
	for name := range b.namespaces {
		counts[name] = &consoleapi.Count{}
	}
	var selected []*workload
	for _, w := range b.visibleWorkloads() {
		if counts[w.Namespace] == nil {
			counts[w.Namespace] = &consoleapi.Count{}
		}
		count(counts[w.Namespace], w.Level)
		if b.query.Namespace == "" || b.query.Namespace == w.Namespace {
			selected = append(selected, w)
		}
	}
	list := &consoleapi.Workloads{}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		list.Namespaces = append(list.Namespaces, consoleapi.Namespace{Name: name, Workloads: *counts[name]})
	}
	selected, list.More = keepWorst(selected, b.objects, func(w *workload) consoleapi.Level { return w.Level })
	slices.SortFunc(selected, compareWorkloads)
	for _, w := range selected {
		list.Items = append(list.Items, w.Workload)
	}
	b.page.Workloads = list
}

func (b *builder) addWorkload(ctx context.Context) {
	q, detail := b.query, &consoleapi.WorkloadDetail{}
	b.page.Workload = detail
	// Not even a viewer of the whole site may read logs without this right.
	logs := accessTo(b.user, "get", q.Namespace, podResource)
	logs.Subresource = "log"
	if detail.CanReadLogs, _ = b.Allows(ctx, logs); !detail.CanReadLogs { // An error also denies a real request.
		b.deny(denyInNamespace("the logs", "get pods/log", q.Namespace))
	}
	resource := consoleapi.KindResources[q.Kind]
	b.denyUnlistable(slices.Compact([]consoleapi.Resource{resource, podResource, eventResource})...)
	if !b.mayList(q.Namespace, resource) {
		return
	}
	w, pods, known := b.findWorkload(ctx)
	detail.Absent = w == nil && known
	objects := map[string]bool{q.Kind + "/" + q.Name: true}
	if w != nil {
		detail.Workload = new(w.Workload)
	}
	if b.mayList(q.Namespace, podResource) {
		detail.Pods, detail.More = b.podRows(pods)
		for _, pod := range detail.Pods {
			objects["Pod/"+pod.Name] = true
		}
	}
	if b.mayList(q.Namespace, eventResource) {
		detail.Events = b.eventsOf(ctx, objects)
	}
	if w != nil {
		detail.Why = b.explain(ctx, w.uid)
	} else if q.Kind == "Pod" && detail.Absent {
		detail.Why = b.explain(ctx, "")
	}
}

// findWorkload returns the queried workload and its pods, or nil. known is false if it may exist nevertheless.
func (b *builder) findWorkload(ctx context.Context) (_ *workload, _ []*podtable.Row, known bool) {
	q := b.query
	if q.Kind == "Pod" {
		pods, known := b.podsWhere(labels.Everything(), func(pod *podtable.Row) bool { return pod.Name == q.Name })
		if len(pods) == 0 {
			return nil, nil, known
		}
		return podAsWorkload(pods[0]), pods, true
	}
	all := b.controllers.get(ctx, none{})
	known = b.known("all workloads", all.err)
	i, found := slices.BinarySearchFunc(all.value.sorted, &workload{Workload: consoleapi.Workload{Namespace: q.Namespace, Kind: q.Kind, Name: q.Name}}, compareWorkloads)
	if !found {
		return nil, nil, known
	}
	w := all.value.sorted[i]
	selector, owners := labels.Everything(), map[types.UID]bool{w.uid: true}
	if w.selector != nil {
		var err error
		if selector, err = metav1.LabelSelectorAsSelector(w.selector); !b.known("the selector", err) {
			return w, nil, true
		}
	}
	for _, job := range all.value.sorted {
		if job.cronJob != "" && job.cronJob == w.uid {
			owners[job.uid] = true
		}
	}
	pods, _ := b.podsWhere(selector, func(pod *podtable.Row) bool {
		owner := metav1.GetControllerOfNoCopy(pod)
		return owner != nil && (owners[owner.UID] || w.Kind == "Deployment" && owner.Name == w.Name+"-"+pod.Labels["pod-template-hash"])
	})
	return w, pods, true
}

func (b *builder) podsWhere(selector labels.Selector, keep func(*podtable.Row) bool) (_ []*podtable.Row, known bool) {
	pods, err := b.pods(b.query.Namespace, selector)
	return slices.DeleteFunc(pods, func(pod *podtable.Row) bool { return !keep(pod) }), b.known("the pods", err)
}

// explain returns nil if there is no answer. uid is empty for a deleted pod.
func (b *builder) explain(ctx context.Context, uid types.UID) *consoleapi.Why {
	q := b.query
	if q.Kind == "DaemonSet" || q.Kind == "CronJob" { // Their controllers give no explanation.
		return nil
	}
	if !b.site {
		resource := consoleapi.KindResources[q.Kind]
		access := accessTo(b.user, "get", q.Namespace, resource)
		access.Name = q.Name
		if allowed, _ := b.Allows(ctx, access); !allowed { // An error also denies a real request.
			b.deny(denyInNamespace("why "+q.Name+" waits", "get "+resource.Name, q.Namespace))
			return nil
		}
	}
	namespaces, err := b.Sources.namespaces()
	if !b.known("the namespaces", err) {
		return nil
	}
	key := whyKey{WhyQuery: peer.WhyQuery{Kind: strings.ToLower(q.Kind), Namespace: q.Namespace, Name: q.Name}, forMember: !b.site, uid: uid}
	if i := slices.IndexFunc(namespaces, func(n *corev1.Namespace) bool { return n.Name == q.Namespace }); i >= 0 {
		key.namespaceUID = namespaces[i].UID
	}
	answer := b.why.get(ctx, key)
	if answer.err != nil && uid == "" || !b.knownByNow("why it waits", answer.err) {
		return nil
	}
	why := &consoleapi.Why{Checked: answer.checked, Explanation: slices.Clone(answer.value.Explanation)}
	for _, wait := range answer.value.Waits {
		why.Waits = append(why.Waits, consoleapi.Wait(wait))
	}
	return why
}

// event is the summary of an Event.
type event = consoleapi.Event

func eventOf(object runtime.Object) *event {
	e, ok := object.(*corev1.Event)
	if !ok {
		return nil
	}
	summary := &event{
		Time:    cmp.Or(e.LastTimestamp.Time, e.EventTime.Time, e.CreationTimestamp.Time).UTC(),
		Warning: e.Type == corev1.EventTypeWarning, Object: e.InvolvedObject.Kind + "/" + e.InvolvedObject.Name,
		Reason: e.Reason, Message: e.Message, Count: int(e.Count),
	}
	if e.Series != nil {
		summary.Time, summary.Count = e.Series.LastObservedTime.UTC(), int(e.Series.Count)
	}
	return summary
}

func (b *builder) eventsOf(ctx context.Context, objects map[string]bool) (events []consoleapi.Event) {
	all := b.events.get(ctx, b.query.Namespace)
	b.known("all events", all.err)
	for _, item := range all.value {
		if objects[item.summary.Object] {
			events = append(events, *item.summary)
		}
	}
	slices.SortStableFunc(events, func(x, y consoleapi.Event) int { return y.Time.Compare(x.Time) })
	return events[:min(len(events), maxEvents)]
}
