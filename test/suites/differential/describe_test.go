//go:build system

package differential

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
)

const revisionHashLabel = "controller.kubernetes.io/hash"

// item is an object, or a part of one, in the form in which it is compared.
type item struct {
	title  string
	body   string // sorted lines of the form path=value
	object object
}

func sameItem(a, b item) bool { return a.title == b.title && a.body == b.body }

// describe returns the comparable form of an object. It has all fields that this file does not name.
func describe(original object) []item {
	o := original.DeepCopyObject().(object)
	o.SetManagedFields(nil)
	title := kindName(o) + " " + o.GetName()
	var extra []string
	switch o := o.(type) {
	case *corev1.Pod:
		title = podTitle(o)
		o.Name = ""
		if isLongReady(o) {
			extra = append(extra, "longReady=true")
		}
		if c := podCondition(o, corev1.DisruptionTarget); c != nil && o.DeletionTimestamp != nil {
			c.Reason = "" // Tripod keeps the first cause of the deletion, and upstream the last.
			// A DaemonSet's controller races with the taint eviction, and only upstream marks a pod that has ended.
			if ownerKind(o) == "DaemonSet" || isTerminal(o) {
				*c = corev1.PodCondition{}
			}
		}
	case *corev1.Node:
		o.Spec.PodCIDR, o.Spec.PodCIDRs = "", nil
		delete(o.Annotations, corev1.ObjectTTLAnnotationKey) // It depends on the number of running histories.
	case *corev1.Service:
		o.Spec = corev1.ServiceSpec{} // It has random addresses and ports.
	case *appsv1.Deployment:
		for i, c := range o.Status.Conditions {
			// Which of these comes last depends on how many changes one reconcile sees.
			if c.Reason == "NewReplicaSetCreated" || c.Reason == "FoundNewReplicaSet" {
				o.Status.Conditions[i].Reason = "ReplicaSetUpdated"
			}
		}
	case *appsv1.ControllerRevision:
		// Tripod sets both labels, and upstream one for each kind of owner.
		delete(o.Labels, revisionHashLabel)
		delete(o.Labels, appsv1.ControllerRevisionHashLabelKey)
	case *batchv1.CronJob:
		if last := o.Status.LastScheduleTime; last != nil {
			extra = append(extra, fmt.Sprint("lastScheduleTime=", last.Unix()))
		}
	case *policyv1.PodDisruptionBudget:
		if syncFailed(o) { // The counts are those of the last successful reconcile, whenever that was.
			o.Status.CurrentHealthy, o.Status.DesiredHealthy, o.Status.ExpectedPods, o.Status.DisruptedPods = 0, 0, 0, nil
		}
	case *corev1.Endpoints: //nolint:staticcheck // Its controller still runs.
		return describeEndpoints(o)
	case *discoveryv1.EndpointSlice:
		return describeSlice(o)
	}
	lines := flatten(o)
	if _, isPod := o.(*corev1.Pod); !isPod && o.GetDeletionTimestamp() != nil {
		// Controllers stop maintaining different parts of the status when a deletion begins.
		lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "status.") })
	}
	return []item{newItem(title, original, lines, extra)}
}

func newItem(title string, o object, lines ...[]string) item {
	all := slices.Concat(lines...)
	slices.Sort(all)
	return item{title: title, body: strings.Join(all, "\n"), object: o}
}

// podTitle identifies a pod without its random name. Pods with the same description are interchangeable.
func podTitle(pod *corev1.Pod) string {
	name := pod.Name
	if _, numbered := pod.Labels[appsv1.PodIndexLabel]; pod.GenerateName != "" && !numbered {
		name = pod.GenerateName + "*"
	}
	return strings.Join(strings.Fields(fmt.Sprint("Pod ", name, " ", pod.Labels[versionLabel], " ", nodeOf(pod), " ", pod.Annotations[corev1.PodDeletionCost])), " ")
}

func syncFailed(budget *policyv1.PodDisruptionBudget) bool {
	c := meta.FindStatusCondition(budget.Status.Conditions, policyv1.DisruptionAllowedCondition)
	return c != nil && c.Reason == policyv1.SyncFailedReason
}

// describeEndpoints returns an item for each address and port, because their grouping is arbitrary.
func describeEndpoints(e *corev1.Endpoints) []item { //nolint:staticcheck // Its controller still runs.
	items := []item{newItem("Endpoints "+e.Name, e, flatten(&e.ObjectMeta))}
	for _, subset := range e.Subsets {
		for i, address := range slices.Concat(subset.Addresses, subset.NotReadyAddresses) {
			address.TargetRef.Name = ""
			state := []string{fmt.Sprint("ready=", i < len(subset.Addresses))}
			items = append(items, newItem("Endpoints "+e.Name+" "+address.IP, e, flatten(&address), state))
			for _, port := range subset.Ports {
				items = append(items, newItem("Endpoints "+e.Name+" "+address.IP+" "+port.Name, e, flatten(&port)))
			}
		}
	}
	slices.SortFunc(items, compareItems)
	return items
}

// describeSlice returns an item for each endpoint, because their distribution over slices is arbitrary.
func describeSlice(slice *discoveryv1.EndpointSlice) []item {
	title, endpoints := "EndpointSlice "+slice.Labels[discoveryv1.LabelServiceName], slice.Endpoints
	slice.Name, slice.GenerateName, slice.Endpoints = "", "", nil
	if len(endpoints) == 0 {
		slice.Ports = nil
		return []item{newItem(title, slice, flatten(slice))}
	}
	var items []item
	shared := flatten(slice)
	for _, endpoint := range endpoints {
		endpoint.TargetRef.Name = ""
		items = append(items, newItem(title+" "+endpoint.Addresses[0], slice, shared, flatten(&endpoint)))
	}
	slices.SortFunc(items, compareItems)
	return items
}

var (
	// ignoredKeys count writes, or are prose.
	ignoredKeys = sets.New("resourceVersion", "generation", "observedGeneration", "message", pokeAnnotation, corev1.EndpointsLastChangeTriggerTime)
	uidPattern  = regexp.MustCompile(`^[0-9a-f]{8}-[0-9a-f-]{27}$`)
	timePattern = regexp.MustCompile(`^\d{4}-\d\d-\d\dT[0-9:]{8}Z$`)
)

// flatten returns a line for each field that does not have its zero value.
func flatten[T any](value T) []string {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(value)
	if err != nil {
		panic(err) // Every API type can be converted.
	}
	return appendFields(nil, "", fields)
}

func appendFields(lines []string, path string, value any) []string {
	switch v := value.(type) {
	case map[string]any:
		for key, field := range v {
			if !ignoredKeys.Has(key) {
				lines = appendFields(lines, strings.TrimPrefix(path+"."+key, "."), field)
			}
		}
		return lines
	case []any:
		for _, element := range v {
			lines = appendFields(lines, path+"["+elementKey(element)+"]", element)
		}
		return lines
	case string:
		if uidPattern.MatchString(v) {
			value = "UID"
		} else if timePattern.MatchString(v) {
			value = "TIME"
		}
	}
	if value == nil || value == "" || value == false || value == int64(0) {
		return lines
	}
	return append(lines, fmt.Sprint(path, "=", value))
}

// elementKey names an element of a list, whose order is not compared.
func elementKey(element any) string {
	fields, _ := element.(map[string]any)
	for _, key := range []string{"type", "kind", "name", "key"} {
		if name, ok := fields[key].(string); ok {
			return name
		}
	}
	return ""
}

func ownerKind(o object) string {
	if owner := metav1.GetControllerOf(o); owner != nil {
		return owner.Kind
	}
	return ""
}
