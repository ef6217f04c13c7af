package podtable_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"testing"
	"weak"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/diff"
	resourcehelper "k8s.io/component-helpers/resource"
	"sigs.k8s.io/randfill"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// newRow also returns the pod as the generated decoder reads it.
func newRow(table *podtable.Table, pod *corev1.Pod, revision int64) (*podtable.Row, *corev1.Pod) {
	raw, decoded := must(pod.Marshal()), &corev1.Pod{}
	must(decoded, decoded.Unmarshal(raw))
	decoded.ResourceVersion, decoded.ManagedFields = fmt.Sprint(revision), nil
	defer clear(raw) // A row must not refer to it.
	return must(table.NewRow(raw, podtable.Bytes(bytes.Clone(raw)), revision)), decoded
}

func randomPod(seed int64) *corev1.Pod {
	pick := func(c randfill.Continue, values ...string) string { return values[c.Intn(len(values))] }
	pod := &corev1.Pod{}
	randfill.NewWithSeed(seed).NilChance([]float64{0.1, 0.5, 0.8}[seed%3]).NumElements(1, 2).Funcs(
		func(q *resource.Quantity, c randfill.Continue) { *q = resource.MustParse(pick(c, "1", "100m", "1Gi")) },
		func(n *corev1.ResourceName, c randfill.Continue) { *n = corev1.ResourceName(pick(c, "cpu", "memory")) },
		func(s *string, c randfill.Continue) {
			*s = pick(c, "", "a", "b", "kubernetes.io/a", "kubectl.kubernetes.io/a", "tripod.dev/a", corev1.PodReasonInfeasible)
		},
		func(t *corev1.PodConditionType, c randfill.Continue) {
			*t = corev1.PodConditionType(pick(c, "Ready", "PodScheduled", "PodResizePending", "DisruptionTarget"))
		},
	).Fill(pod)
	pod.Status.StartTime = []*metav1.Time{nil, new(metav1.Unix(seed, 0))}[seed%2]
	return pod
}

func TestNewRow_MatchesTheGeneratedDecoder(t *testing.T) {
	var table podtable.Table
	for seed := range int64(300) {
		row, want := newRow(&table, randomPod(seed), seed)
		if got := row.Pod(); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: the whole pod differs: %s", seed, diff.Diff(want, got))
		}
		if got, want := row.Partial(), podtable.FromPod(want).Partial(); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d: the row differs from that of FromPod: %s", seed, diff.Diff(want, got))
		}
	}
}

// The scheduler and the quota controller depend on this, also after an update of Kubernetes.
func TestTemplate_HasTheResourcesOfTheWholePod(t *testing.T) {
	for seed := range int64(300) {
		row, whole := newRow(&podtable.Table{}, randomPod(seed), 1)
		var options resourcehelper.PodResourcesOptions
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		for _, option := range reflect.ValueOf(&options).Elem().Fields() {
			if option.Kind() == reflect.Bool {
				option.SetBool(r.IntN(2) == 0)
			}
		}
		resources := func(pod *corev1.Pod) []corev1.ResourceList {
			return []corev1.ResourceList{resourcehelper.PodRequests(pod, options), resourcehelper.PodLimits(pod, options)}
		}
		if got, want := resources(row.Template), resources(whole); !equality.Semantic.DeepEqual(got, want) {
			t.Fatalf("seed %d: got requests and limits %v, want %v", seed, got, want)
		}
	}
}

func TestNewRow_DamagedEncodings(t *testing.T) {
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(slog.New(slog.DiscardHandler))
	r, pod := rand.New(rand.NewPCG(2, 2)), testpods.NewWorkload(4).Pod(0, 0, 0)
	pod.ManagedFields = nil
	intact := must(pod.Marshal())
	var table podtable.Table
	if _, err := table.NewRow(intact[:len(intact)-1], nil, 1); err == nil {
		t.Error("got a row of a truncated pod, want an error")
	}
	for i := range 2000 {
		damaged := bytes.Clone(intact)
		damaged[r.IntN(len(damaged))] ^= 1 << r.IntN(8)
		row, err := table.NewRow(damaged, podtable.Bytes(damaged), 1)
		if err != nil {
			tolerated := &corev1.Pod{}
			if tolerated.Unmarshal(damaged) != nil {
				continue
			}
			row, _ = newRow(&table, tolerated, 1)
		}
		if got := row.Pod(); got.Spec.NodeName != row.NodeName || got.Status.Phase != row.Phase {
			t.Fatalf("case %d: got %v, want at least the fields of %v", i, got, row.Partial())
		}
	}
}

func TestNewRow_ReplicasShareTheirTemplateWhileTheyExist(t *testing.T) {
	table, workload := &podtable.Table{}, testpods.NewWorkload(0)
	a, _ := newRow(table, workload.Pod(0, 0, 0), 1)
	runtime.GC()
	b, _ := newRow(table, workload.Pod(1, 1, 1), 2)
	if a.Template != b.Template || &a.OwnerReferences[0] != &b.OwnerReferences[0] {
		t.Error("got separate copies, want one template and one list of owners")
	}
	template := weak.Make(a.Template)
	for range 3 { // A sync.Pool keeps its items for two collections.
		runtime.GC()
	}
	if template.Value() != nil {
		t.Error("got a template without rows, want it freed")
	}
	runtime.KeepAlive(table)
}

func TestPod_KeepsOnlyRecentPods(t *testing.T) {
	var table podtable.Table
	var rows []*podtable.Row
	for pod := range testpods.Pods(1000, 10) {
		row, _ := newRow(&table, pod, 1)
		rows = append(rows, row)
	}
	first := rows[0].Pod()
	if rows[0].Pod() != first {
		t.Error("got a second decoding, want the cached pod")
	}
	var readers sync.WaitGroup
	for range 3 {
		readers.Go(func() {
			if slices.ContainsFunc(rows[1:], func(row *podtable.Row) bool { return row.Pod().Status.PodIP != row.PodIPs[0].IP }) {
				t.Error("got the status of another pod")
			}
		})
	}
	readers.Wait()
	if again := rows[0].Pod(); again == first || !reflect.DeepEqual(again, first) {
		t.Errorf("got the pod at %p, want a new copy of that at %p", again, first)
	}
}

func TestMayContain_SearchesFieldsThatTheRowLacks(t *testing.T) {
	row, _ := newRow(&podtable.Table{}, testpods.NewWorkload(0).Pod(0, 0, 0), 1)
	if used, unused := row.MayContain("kube-root-ca.crt"), row.MayContain("another-map"); !used || unused {
		t.Errorf("got %t for a mounted ConfigMap and %t for another, want true and false", used, unused)
	}
}
