package sources

import (
	"context"
	"fmt"
	"math"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

// minClockJump is above the 5 s that chrony can slew in one sample interval.
const minClockJump = 10 * time.Second

// NewAPILatency returns a histogram for Sampler.APILatency. Gathering the API server's own histograms every minute
// would copy thousands of series.
func NewAPILatency() prometheus.Histogram {
	return prometheus.NewHistogram(prometheus.HistogramOpts{Buckets: prometheus.ExponentialBucketsRange(0.0005, 60, 40)})
}

// Sampler records a peer's measurements and the jumps of its clock.
type Sampler struct {
	Recorder *timeline.Recorder
	Peer     string
	// APILatency and Fsync are histograms in seconds.
	APILatency, Fsync prometheus.Metric
}

// Run takes samples until ctx ends. The first one comes early, so that a peer that keeps restarting has some too.
func (s Sampler) Run(ctx context.Context) {
	api, fsync := histogramWindow{source: s.APILatency}, histogramWindow{source: s.Fsync}
	last := time.Now()
	for delay := 10 * time.Second; ; delay = timeline.SampleInterval {
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
		now := time.Now()
		if message := describeClockJump(now.Round(0).Sub(last.Round(0)), now.Sub(last)); message != "" {
			s.Recorder.RecordWarning(timeline.KindClock, "peer "+s.Peer, message)
		}
		last = now
		s.Recorder.AddSample(timeline.Sample{Time: now.Unix(), APIMillis: api.nextP99(), FsyncMillis: fsync.nextP99(), MemoryBytes: residentBytes()})
	}
}

// describeClockJump compares an interval on the wall clock and on the monotonic clock.
func describeClockJump(wall, monotonic time.Duration) string {
	switch jump := (wall - monotonic).Round(time.Second); {
	case jump >= minClockJump:
		return fmt.Sprintf("The clock jumped forward by %s", jump)
	case jump <= -minClockJump:
		return fmt.Sprintf("The clock jumped back by %s", -jump)
	}
	return ""
}

// histogramWindow reads the observations that a histogram got between two calls.
type histogramWindow struct {
	source   prometheus.Metric
	previous *dto.Histogram
}

// nextP99 returns the 99th percentile in milliseconds, or 0 without observations. Like Prometheus' histogram_quantile,
// it interpolates within a bucket, and returns at most the highest bound.
func (w *histogramWindow) nextP99() float64 {
	var metric dto.Metric
	if w.source.Write(&metric) != nil {
		return 0
	}
	current, previous := metric.GetHistogram(), w.previous
	w.previous = current
	rank := 0.99 * float64(current.GetSampleCount()-previous.GetSampleCount())
	if rank == 0 {
		return 0
	}
	var seconds, below float64
	for i, bucket := range current.GetBucket() {
		count := float64(bucket.GetCumulativeCount())
		if previous != nil {
			count -= float64(previous.GetBucket()[i].GetCumulativeCount())
		}
		if count >= rank {
			seconds += (bucket.GetUpperBound() - seconds) * (rank - below) / (count - below)
			break
		}
		seconds, below = bucket.GetUpperBound(), count
	}
	return math.Round(seconds*1e4) / 10
}

// residentBytes returns this process's resident set size, or 0 if it is unknown.
func residentBytes() int64 {
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0
	}
	var total, resident int64
	if _, err := fmt.Sscan(string(statm), &total, &resident); err != nil {
		return 0
	}
	return resident * int64(os.Getpagesize())
}
