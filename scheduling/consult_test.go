package scheduling

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	extenderv1 "k8s.io/kube-scheduler/extender/v1"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	. "github.com/tripod-cluster/tripod/scheduling/schedtest"
)

// answers of an extender, each to the question that it gets as JSON; a verb that
// is missing is answered by an error.
type answers map[string]func(question []byte) any

// extending serves an extender over TLS and returns a configuration that has it,
// with its other fields as given, and the names of the pods that it was asked of.
func extending(t *testing.T, fields string, a answers) (cfg *profile.Config, asked func() []string) {
	t.Helper()
	var mu sync.Mutex
	var pods []string
	srv := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q json.RawMessage
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			t.Error(err)
		}
		var about struct {
			Pod     *corev1.Pod
			PodName string
		}
		if err := json.Unmarshal(q, &about); err != nil {
			t.Error(err)
		}
		if about.Pod != nil {
			about.PodName = about.Pod.Name
		}
		mu.Lock()
		pods = append(pods, about.PodName)
		mu.Unlock()
		f := a[strings.TrimPrefix(r.URL.Path, "/x/")]
		if f == nil {
			http.Error(w, "no such verb", http.StatusNotFound)
			return
		}
		if err := json.NewEncoder(w).Encode(f(q)); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(srv.Close)
	var verbs string
	for _, v := range []string{"filter", "prioritize", "preempt", "bind"} {
		if a[v] != nil {
			verbs += fmt.Sprintf("  %sVerb: %s\n", v, v)
		}
	}
	ca, err := yaml.Marshal(map[string][]byte{"caData": pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw})})
	if err != nil {
		t.Fatal(err)
	}
	cfg, err = profile.Load([]byte(fmt.Sprintf("apiVersion: kubescheduler.config.k8s.io/v1\nkind: KubeSchedulerConfiguration\nextenders:\n- urlPrefix: %s/x/\n  enableHTTPS: true\n  weight: 5\n%s  tlsConfig: {%s}\n%s",
		srv.URL, verbs, strings.TrimSpace(string(ca)), fields)))
	if err != nil {
		t.Fatal(err)
	}
	return cfg, func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Compact(slices.Sorted(slices.Values(pods)))
	}
}

func read[T any](t *testing.T, question []byte) (v T) {
	if err := json.Unmarshal(question, &v); err != nil {
		t.Error(err)
	}
	return v
}

// device has a pod ask for one of what the extender manages.
func device(p *corev1.Pod) {
	one := resource.MustParse("1")
	p.Spec.Containers[0].Resources.Requests["example.com/dev"] = one
	p.Spec.Containers[0].Resources.Limits = corev1.ResourceList{"example.com/dev": one}
}

const managed = "  nodeCacheCapable: true\n  managedResources: [{name: example.com/dev, ignoredByScheduler: true}]\n"

// TestAnExtenderDecidesForThePodsOfItsResource: equal pods get each its own answer;
// what no node offers is the extender's to count; other pods do not even wait for
// it.
func TestAnExtenderDecidesForThePodsOfItsResource(t *testing.T) {
	hold := make(chan struct{})
	cfg, asked := extending(t, managed, answers{
		"filter": func(q []byte) any {
			<-hold
			a := read[extenderv1.ExtenderArgs](t, q)
			if a.Nodes != nil || len(*a.NodeNames) == 0 {
				t.Errorf("asked about %v", a)
			}
			to := "a"
			if a.Pod.Name == "p1" {
				to = "b"
			}
			r := extenderv1.ExtenderFilterResult{NodeNames: &[]string{}, FailedNodes: extenderv1.FailedNodesMap{}}
			for _, n := range *a.NodeNames {
				if n == to {
					*r.NodeNames = append(*r.NodeNames, n)
				} else {
					r.FailedNodes[n] = "no device"
				}
			}
			return r
		},
	})
	r := startWith(t, cfg, Node("a", "4", "8Gi"), Node("b", "4", "8Gi"), Node("c", "4", "8Gi"))
	for i := range 3 {
		r.create(t, Pod(fmt.Sprint("p", i), "1", "1Gi", device))
	}
	r.create(t, Pod("plain", "1", "1Gi"))
	poll.Until(t, time.Minute, "a pod that the extender does not handle is bound meanwhile", func() bool { return r.pod(t, "plain").Spec.NodeName != "" })
	close(hold)
	for name, node := range map[string]string{"p0": "a", "p1": "b", "p2": "a"} {
		poll.Until(t, time.Minute, name+" goes where the extender says", func() bool { return r.pod(t, name).Spec.NodeName == node })
	}
	if got := asked(); !slices.Equal(got, []string{"p0", "p1", "p2"}) {
		t.Errorf("asked about %v", got)
	}
}

// TestAnExtendersScoresCount: they outweigh the scheduler's.
func TestAnExtendersScoresCount(t *testing.T) {
	cfg, _ := extending(t, "", answers{"prioritize": func(q []byte) any {
		a := read[extenderv1.ExtenderArgs](t, q)
		var l extenderv1.HostPriorityList
		for _, n := range a.Nodes.Items {
			l = append(l, extenderv1.HostPriority{Host: n.Name, Score: map[string]int64{"full": 10}[n.Name]})
		}
		return l
	}})
	r := startWith(t, cfg, Node("empty", "4", "8Gi"), Node("full", "4", "8Gi"), Pod("there", "3", "6Gi", On("full")))
	r.create(t, Pod("p", "1", "1Gi"))
	poll.Until(t, time.Minute, "the pod is bound", func() bool { return r.pod(t, "p").Spec.NodeName != "" })
	if on := r.pod(t, "p").Spec.NodeName; on != "full" {
		t.Errorf("it is on %s", on)
	}
}

// TestAnExtendersRefusalIsOneReasonAmongOthers: in the condition and for who asks
// why; and any change has it asked again.
func TestAnExtendersRefusalIsOneReasonAmongOthers(t *testing.T) {
	var mu sync.Mutex
	open := false
	cfg, _ := extending(t, managed, answers{"filter": func(q []byte) any {
		mu.Lock()
		defer mu.Unlock()
		a := read[extenderv1.ExtenderArgs](t, q)
		if open {
			return extenderv1.ExtenderFilterResult{NodeNames: a.NodeNames}
		}
		return extenderv1.ExtenderFilterResult{FailedAndUnresolvableNodes: extenderv1.FailedNodesMap{"a": "no device left"}}
	}})
	r := startWith(t, cfg, Node("a", "4", "8Gi"), Node("b", "4", "8Gi"), Node("small", "1", "8Gi"))
	r.create(t, Pod("p", "2", "1Gi", device))
	url := cfg.Extenders[0].URLPrefix
	poll.Until(t, time.Minute, "the condition says why", func() bool {
		return slices.ContainsFunc(r.pod(t, "p").Status.Conditions, func(c corev1.PodCondition) bool {
			return strings.HasPrefix(c.Message, "0/3 nodes are available: 1 Insufficient cpu, 1 no device left, 1 node(s) refused by extender "+url+".")
		})
	})
	w, err := r.Explain("default", "p")
	if err != nil || !slices.Contains(w.Waits, Wait{For: "1 of 3: no device left", By: "Extender"}) {
		t.Errorf("why: %+v, %v", w.Waits, err)
	}
	mu.Lock()
	open = true
	mu.Unlock()
	r.create(t, Pod("other", "", "", On("small")))
	poll.Until(t, time.Minute, "the pod is bound", func() bool { return r.pod(t, "p").Spec.NodeName != "" })
}

// TestAnExtenderThatFails: holds its pods back, unless it may be ignored.
func TestAnExtenderThatFails(t *testing.T) {
	var mu sync.Mutex
	broken := true
	cfg, _ := extending(t, managed, answers{"filter": func(q []byte) any {
		mu.Lock()
		defer mu.Unlock()
		if broken {
			return extenderv1.ExtenderFilterResult{Error: "out of order"}
		}
		return extenderv1.ExtenderFilterResult{NodeNames: read[extenderv1.ExtenderArgs](t, q).NodeNames}
	}})
	r := startWith(t, cfg, Node("a", "4", "8Gi"))
	r.create(t, Pod("p", "2", "1Gi", device))
	poll.Until(t, time.Minute, "the pod says why", func() bool {
		return slices.ContainsFunc(r.pod(t, "p").Status.Conditions, func(c corev1.PodCondition) bool { return strings.HasSuffix(c.Message, "out of order") })
	})
	mu.Lock()
	broken = false
	mu.Unlock()
	poll.Until(t, time.Minute, "the pod is bound", func() bool { return r.pod(t, "p").Spec.NodeName == "a" })

	cfg, _ = extending(t, managed+"  ignorable: true\n  filterVerb: gone\n  bindVerb: gone\n", answers{})
	r = startWith(t, cfg, Node("a", "4", "8Gi"))
	r.create(t, Pod("p", "2", "1Gi", device))
	poll.Until(t, time.Minute, "the pod is bound without it", func() bool { return r.pod(t, "p").Spec.NodeName == "a" })
}

// TestAnExtenderBinds: in the scheduler's place.
func TestAnExtenderBinds(t *testing.T) {
	var r *rig
	ready := make(chan struct{})
	cfg, _ := extending(t, managed, answers{"bind": func(q []byte) any {
		<-ready
		b := read[extenderv1.ExtenderBindingArgs](t, q)
		err := r.client.CoreV1().Pods(b.PodNamespace).Bind(context.Background(), &corev1.Binding{
			ObjectMeta: metav1.ObjectMeta{Namespace: b.PodNamespace, Name: b.PodName, UID: b.PodUID, Annotations: map[string]string{"by": "extender"}},
			Target:     corev1.ObjectReference{Kind: "Node", Name: b.Node}}, metav1.CreateOptions{})
		if err != nil {
			return extenderv1.ExtenderBindingResult{Error: err.Error()}
		}
		return extenderv1.ExtenderBindingResult{}
	}})
	r = startWith(t, cfg, Node("a", "4", "8Gi"))
	close(ready)
	r.create(t, Pod("p", "2", "1Gi", device))
	poll.Until(t, time.Minute, "the pod is bound", func() bool { return r.pod(t, "p").Spec.NodeName == "a" })
	if n := countBindings(r, "extender"); n != 1 {
		t.Errorf("%d bindings by the extender", n)
	}
}

func countBindings(r *rig, by string) (n int) {
	for _, a := range r.client.Actions() {
		if c, ok := a.(interface{ GetObject() runtime.Object }); ok && a.GetSubresource() == "binding" {
			if b, ok := c.GetObject().(*corev1.Binding); ok && b.Annotations["by"] == by {
				n++
			}
		}
	}
	return n
}

// TestAnExtenderHasAWordInPreemption: it takes nodes out, and cannot have an
// equally important pod evicted.
func TestAnExtenderHasAWordInPreemption(t *testing.T) {
	prio := func(n int32) func(*corev1.Pod) { return func(p *corev1.Pod) { p.Spec.Priority = &n } }
	cfg, _ := extending(t, managed, answers{"preempt": func(q []byte) any {
		a := read[extenderv1.ExtenderPreemptionArgs](t, q)
		if len(a.NodeNameToMetaVictims) != 2 {
			t.Errorf("asked about %v", a.NodeNameToMetaVictims)
		}
		return extenderv1.ExtenderPreemptionResult{NodeNameToMetaVictims: map[string]*extenderv1.MetaVictims{
			"b": a.NodeNameToMetaVictims["b"], "c": {Pods: []*extenderv1.MetaPod{{UID: "uid-equal"}}}}}
	}})
	r := startWith(t, cfg, Node("a", "2", "8Gi"), Node("b", "2", "8Gi"), Node("c", "2", "8Gi"),
		Pod("least", "2", "1Gi", prio(1), On("a")), Pod("low", "2", "1Gi", prio(3), On("b")), Pod("equal", "2", "1Gi", prio(5), On("c")))
	r.create(t, Pod("p", "2", "1Gi", prio(5), device))
	poll.Until(t, time.Minute, "the pod is bound", func() bool { return r.pod(t, "p").Spec.NodeName != "" })
	if on := r.pod(t, "p").Spec.NodeName; on != "b" {
		t.Errorf("it is on %s", on)
	}
	for _, name := range []string{"least", "equal"} {
		r.pod(t, name) // is still there
	}
}
