package heap

import "runtime/metrics"

// Live returns the bytes of heap and stack that were in use at the last garbage collection, and the number of that
// collection.
func Live() (bytes int64, collection uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() + samples[1].Value.Uint64()), samples[2].Value.Uint64()
}
