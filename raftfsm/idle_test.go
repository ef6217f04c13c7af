package raftfsm

import (
	"testing"
	"time"
)

// BenchmarkIdle reports the CPU time that three idle peers use in a second, with controld's default timeout.
func BenchmarkIdle(b *testing.B) {
	newCluster(b, 3, func(c *Config) { c.HeartbeatTimeout = 750 * time.Millisecond }).sameState()
	before := processorTime()
	for b.Loop() {
		time.Sleep(time.Second)
	}
	b.ReportMetric((processorTime()-before).Seconds()*1000/float64(b.N), "cpu-ms/op")
}
