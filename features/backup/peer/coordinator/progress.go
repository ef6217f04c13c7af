package coordinator

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

// The time left follows from the speed during the last rateWindow of the current step, because the steps and the volumes
// differ greatly in speed.
const rateWindow, minRateWindow = 2 * time.Minute, 10 * time.Second

// progress adds up the parts of a run. It is safe for concurrent use.
type progress struct {
	mu      sync.Mutex
	step    string
	parts   []progressPart
	samples []progressSample
}

type progressPart struct {
	sitebackup.Progress
	// job names the part while it is a running job.
	job string
}

type progressSample struct {
	elapsed time.Duration
	bytes   int64
}

func (p *progress) setStep(step string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.step, p.samples = step, nil
}

// addPart returns the function that reports a part's progress. The estimate counts until the part reports its total.
func (p *progress) addPart(estimatedBytes int64) func(sitebackup.Progress) {
	report, _ := p.addJob("", estimatedBytes)
	return report
}

// addJob is like addPart, but the run's step names the job and its step. finish ends that, and replaces the job's total
// with the bytes that it has read.
func (p *progress) addJob(name string, estimatedBytes int64) (report func(sitebackup.Progress), finish func(bytes int64)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := len(p.parts)
	p.parts = append(p.parts, progressPart{Progress: sitebackup.Progress{TotalBytes: estimatedBytes}, job: name})
	report = func(part sitebackup.Progress) {
		p.mu.Lock()
		defer p.mu.Unlock()
		part.TotalBytes = max(part.Bytes, cmp.Or(part.TotalBytes, estimatedBytes))
		p.parts[i].Progress = part
	}
	finish = func(bytes int64) {
		p.mu.Lock()
		defer p.mu.Unlock()
		bytes = max(bytes, p.parts[i].Bytes)
		p.parts[i] = progressPart{Progress: sitebackup.Progress{Bytes: bytes, TotalBytes: bytes}}
	}
	return report, finish
}

// total returns the progress at a time since the start of the run.
func (p *progress) total(elapsed time.Duration) sitebackup.Progress {
	p.mu.Lock()
	defer p.mu.Unlock()
	sum := sitebackup.Progress{Step: p.step}
	var jobs []string
	for _, part := range p.parts {
		sum.Bytes += part.Bytes
		sum.TotalBytes += part.TotalBytes
		if part.job != "" {
			jobs = append(jobs, part.job+": "+health.Printable(cmp.Or(part.Step, "starting")))
		}
	}
	if len(jobs) > 0 {
		sum.Step += " (" + shorten(strings.Join(jobs, "; ")) + ")"
	}
	p.samples = append(p.samples, progressSample{elapsed: elapsed, bytes: sum.Bytes})
	for elapsed-p.samples[0].elapsed > rateWindow {
		p.samples = p.samples[1:]
	}
	window, done := elapsed-p.samples[0].elapsed, sum.Bytes-p.samples[0].bytes
	// The first bytes are slow, because jobs begin with hooks and scans.
	isRepresentative := window >= rateWindow/2 || window >= minRateWindow && done*20 >= sum.TotalBytes
	if isRepresentative && done > 0 {
		sum.SecondsLeft = int64(window.Seconds() * float64(sum.TotalBytes-sum.Bytes) / float64(done))
	}
	return sum
}

// reportedWait is longer than a working destination takes for a call.
const reportedWait = 15 * time.Second

// withWait names a long wait for the destination in the step.
func withWait(p sitebackup.Progress, wait time.Duration) sitebackup.Progress {
	if wait >= reportedWait {
		p.Step = fmt.Sprintf("%s, waiting for the destination for %v", cmp.Or(p.Step, "starting"), wait.Round(time.Second))
	}
	return p
}

func describeProgress(p sitebackup.Progress) string {
	text := cmp.Or(p.Step, "starting")
	if p.TotalBytes > 0 {
		text += fmt.Sprintf(", %d of %d MiB", p.Bytes>>20, p.TotalBytes>>20)
	}
	if p.SecondsLeft > 0 {
		text += fmt.Sprintf(", about %v left", time.Duration(p.SecondsLeft)*time.Second)
	}
	return text
}
