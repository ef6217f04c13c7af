package podtable_test

import (
	"runtime"
	"testing"

	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

func liveHeap() (stats runtime.MemStats) {
	runtime.GC()
	runtime.GC() // This one empties the pools.
	runtime.ReadMemStats(&stats)
	return stats
}

// BenchmarkPods reports the cost for each pod. The memory excludes the encodings, which the store holds.
func BenchmarkPods(b *testing.B) {
	const count = 5000
	var encodings []podtable.Encoding
	for pod := range testpods.Pods(count, 1000) {
		encodings = append(encodings, podtable.Bytes(must(pod.Marshal())))
	}
	table, rows := &podtable.Table{}, make([]*podtable.Row, count)
	before := liveHeap()
	for i, encoding := range encodings {
		rows[i] = must(table.NewRow(encoding.Protobuf(nil), encoding, 1))
	}
	after := liveHeap()
	b.Run("NewRow", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			must(table.NewRow(encodings[i%count].Protobuf(nil), encodings[i%count], 1))
		}
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/count, "live-B/pod")
		b.ReportMetric(float64(after.HeapObjects-before.HeapObjects)/count, "live-objects/pod")
	})
	b.Run("Partial", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			rows[i%count].Partial()
		}
	})
	b.Run("Pod", func(b *testing.B) {
		for i := 0; b.Loop(); i++ {
			rows[i%count].Pod()
		}
	})
}
