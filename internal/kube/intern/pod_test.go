package intern_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/randfill"

	"github.com/tripod-cluster/tripod/internal/kube/intern"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

func encodePods(t testing.TB, pods ...*corev1.Pod) (encoded [][]byte) {
	for _, pod := range pods {
		raw, err := pod.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		encoded = append(encoded, raw)
	}
	return encoded
}

// decodeAndCompare compares DecodePod with the generated decoder. It decodes all pods first, so that it also detects
// when a later pod overwrites an earlier one.
func decodeAndCompare(t *testing.T, s *intern.Objects, encoded [][]byte) []*corev1.Pod {
	pods, errs := make([]*corev1.Pod, len(encoded)), make([]error, len(encoded))
	for i, raw := range encoded {
		buffer := bytes.Clone(raw)
		pods[i], errs[i] = s.DecodePod(buffer, fmt.Sprint(i))
		clear(buffer)
	}
	for i, raw := range encoded {
		want := &corev1.Pod{}
		err := want.Unmarshal(raw)
		want.ResourceVersion, want.ManagedFields = fmt.Sprint(i), []metav1.ManagedFieldsEntry{}
		if (err == nil) != (errs[i] == nil) || err == nil && !reflect.DeepEqual(pods[i], want) {
			t.Errorf("pod %d: got %v, %v\nwant %v, %v", i, errs[i], pods[i], err, want)
			break
		}
	}
	return pods
}

// randomPart returns a random field of v, at any depth.
func randomPart(r *rand.Rand, v reflect.Value) reflect.Value {
	switch {
	case r.IntN(6) == 0:
	case v.Kind() == reflect.Pointer && !v.IsNil():
		return randomPart(r, v.Elem())
	case v.Kind() == reflect.Slice && v.Len() > 0:
		return randomPart(r, v.Index(r.IntN(v.Len())))
	case v.Kind() == reflect.Struct && v.NumField() > 0:
		if f := v.Field(r.IntN(v.NumField())); f.CanSet() {
			return randomPart(r, f)
		}
	}
	return v
}

func TestDecodePod_RandomChanges(t *testing.T) {
	r, fill := rand.New(rand.NewPCG(1, 1)), randfill.NewWithSeed(1).NilChance(0.2).NumElements(0, 2)
	pod := &corev1.Pod{}
	var encoded [][]byte
	for range 600 {
		fill.Fill(randomPart(r, reflect.ValueOf(pod).Elem()).Addr().Interface())
		encoded = append(encoded, encodePods(t, pod)...)
	}
	decodeAndCompare(t, &intern.Objects{}, encoded)
}

func TestDecodePod_UnusualAndDamagedEncodings(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	pod := testpods.NewWorkload(4).Pod(0, 0, 0)
	pod.ManagedFields = nil // DecodePod does not check them.
	intact := encodePods(t, pod)[0]
	unknownField := []byte{0xa0, 0x06, 1}
	encoded := [][]byte{nil, intact, slices.Concat(intact, intact), intact, slices.Concat(intact, unknownField), slices.Concat(unknownField, intact)}
	for range 1000 {
		damaged := bytes.Clone(intact)
		damaged[r.IntN(len(damaged))] ^= 1 << r.IntN(8)
		encoded = append(encoded, damaged, intact[:r.IntN(len(intact))], intact)
	}
	decodeAndCompare(t, &intern.Objects{}, encoded)
}

func TestDecodePod_Concurrent(t *testing.T) {
	var s intern.Objects
	encoded := encodePods(t, slices.Collect(testpods.Pods(300, 10))...)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() { decodeAndCompare(t, &s, encoded) })
	}
	wg.Wait()
}

func TestDecodePod_ReplicasShareMemory(t *testing.T) {
	for _, otherWorkloads := range []int{0, 3000} {
		var s intern.Objects
		w := testpods.NewWorkload(0)
		input := []*corev1.Pod{w.Pod(0, 0, 0)}
		for i := range otherWorkloads {
			input = append(input, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{GenerateName: fmt.Sprint(i)}})
		}
		pending := w.Pod(1, 1, 0)
		pending.Status.Reset()
		pods := decodeAndCompare(t, &s, encodePods(t, append(input, pending, w.Pod(1, 1, 0))...))
		a, b := pods[0], pods[len(pods)-1]
		if &a.Spec.Containers[0].Env[0] != &b.Spec.Containers[0].Env[0] || a.Status.ContainerStatuses[0].Resources != b.Status.ContainerStatuses[0].Resources {
			t.Errorf("after %d other workloads: got separate copies, want a shared environment and shared resources", otherWorkloads)
		}
	}
}

// BenchmarkCachePods decodes 5,000 pods and reports the live heap per pod.
func BenchmarkCachePods(b *testing.B) {
	encoded := encodePods(b, slices.Collect(testpods.Pods(5000, 1000))...)
	liveHeap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	run := func(name string, decode func(*intern.Objects, []byte) (any, error)) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			pods := make([]any, len(encoded))
			before := liveHeap()
			for b.Loop() {
				var s intern.Objects
				for i, raw := range encoded {
					var err error
					if pods[i], err = decode(&s, raw); err != nil {
						b.Fatal(err)
					}
				}
			}
			b.ReportMetric((liveHeap()-before)/float64(len(encoded)), "live-B/pod")
			runtime.KeepAlive(pods)
		})
	}
	run("DecodePod", func(s *intern.Objects, raw []byte) (any, error) { return s.DecodePod(raw, "1") })
	run("DecodeMaskedPod", func(s *intern.Objects, raw []byte) (any, error) { return s.DecodeMaskedPod(raw, "1") })
	run("Transform", func(s *intern.Objects, raw []byte) (any, error) {
		pod := &corev1.Pod{}
		if err := pod.Unmarshal(raw); err != nil {
			return nil, err
		}
		return s.Transform(pod)
	})
}
