//go:build system

package differential

import (
	"cmp"
	"encoding/json"
	"hash/crc32"
	"net/http"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	schedulerv1 "k8s.io/kube-scheduler/config/v1"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"
)

// extenderResource marks the pods about which the schedulers ask the extender.
const extenderResource = "example.com/extender"

func extenderConfig(url string) schedulerv1.Extender {
	return schedulerv1.Extender{
		URLPrefix: url, FilterVerb: "filter", NodeCacheCapable: true, HTTPTimeout: metav1.Duration{Duration: time.Minute},
		ManagedResources: []schedulerv1.ExtenderManagedResource{{Name: extenderResource, IgnoredByScheduler: true}},
	}
}

// extender records the nodes that a scheduler finds feasible for a new pod. It leaves one of them, so that no tie between
// scores is broken at random.
type extender struct{ side *side }

func (e extender) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	var args extenderv1.ExtenderArgs
	if err := json.NewDecoder(request.Body).Decode(&args); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	pod, nodes := args.Pod, slices.Sorted(slices.Values(*args.NodeNames))
	// In later attempts, a scheduler may offer only the nominated node.
	if c := podCondition(pod, corev1.PodScheduled); c == nil || c.Reason == corev1.PodReasonSchedulingGated {
		e.side.withRecord(pod.Namespace, func(r *record) { r.feasible[pod.Name] = cmp.Or(r.feasible[pod.Name], strings.Join(nodes, " ")) })
	}
	chosen := nodes[int(crc32.ChecksumIEEE([]byte(pod.Name)))%len(nodes)]
	if slices.Contains(nodes, pod.Status.NominatedNodeName) {
		chosen = pod.Status.NominatedNodeName
	}
	if err := json.NewEncoder(w).Encode(extenderv1.ExtenderFilterResult{NodeNames: &[]string{chosen}}); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
	}
}
