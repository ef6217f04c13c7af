package warmcache

import (
	"math/rand/v2"
	"strconv"
	"testing"

	"k8s.io/client-go/tools/cache"
)

func TestMatchesStore_AgreesWithDifferences(t *testing.T) {
	b, random := newBroadcaster(cache.NewSharedIndexInformer(nil, nil, 0, nil)), rand.New(rand.NewPCG(1, 1))
	var undelivered []func()
	for step := range 5000 {
		pod := newPod(strconv.Itoa(random.IntN(6)))
		pod.ResourceVersion = strconv.Itoa(step)
		switch action := random.IntN(8); {
		case action == 0:
			noError(t, b.informer.GetStore().Delete(pod))
			undelivered = append(undelivered, func() { b.OnDelete(pod) })
		case action < 3:
			noError(t, b.informer.GetStore().Update(pod))
			undelivered = append(undelivered, func() { b.OnAdd(pod, false) })
		case len(undelivered) > 0:
			undelivered[0]()
			undelivered = undelivered[1:]
		}
		if got, want := b.matchesStore(), len(b.differences()) == 0; got != want {
			t.Fatalf("step %d: got %v, want %v", step, got, want)
		}
	}
}

func BenchmarkBarrier(b *testing.B) {
	events := newBroadcaster(cache.NewSharedIndexInformer(nil, nil, 0, nil))
	for i := range 150000 {
		pod := newPod(strconv.Itoa(i))
		noError(b, events.informer.GetStore().Add(pod))
		events.OnAdd(pod, true)
	}
	for name, compare := range map[string]func(){"checksum": func() { events.matchesStore() }, "differences": func() { events.differences() }} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				compare()
			}
		})
	}
}
