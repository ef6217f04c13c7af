package timeline

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"
	"time"
)

const (
	flushInterval     = time.Second
	summaryInterval   = 10 * time.Minute
	closeTimeout      = 2 * time.Second
	maxPendingPerKind = 1000
)

// Recorder writes a peer's timeline in the background. Recording never waits for the disk. What cannot be written stays
// in a bounded queue, and is retried. A Recorder is safe for concurrent use, and a nil Recorder discards entries.
type Recorder struct {
	stateDir         string
	log              *slog.Logger
	wake, stop, done chan struct{}

	mu       sync.Mutex
	limits   rateLimits
	shared   workloadLimits
	pending  map[Kind][]Entry
	samples  []Sample
	writeErr error
}

// NewRecorder starts a recorder. The caller must call Close once.
func NewRecorder(stateDir string, log *slog.Logger) *Recorder {
	r := &Recorder{
		stateDir: stateDir, log: log, limits: rateLimits{}, shared: newWorkloadLimits(), pending: map[Kind][]Entry{},
		wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{}),
	}
	go r.run()
	return r
}

// Close writes the pending entries. It gives up after two seconds, so that a hung disk does not block a shutdown.
func (r *Recorder) Close() {
	close(r.stop)
	select {
	case <-r.done:
	case <-time.After(closeTimeout):
	}
}

// Record adds an entry about normal operation.
func (r *Recorder) Record(kind Kind, object, message string) {
	r.Add(Entry{Kind: kind, Object: object, Message: message})
}

// RecordWarning adds an entry about a problem.
func (r *Recorder) RecordWarning(kind Kind, object, message string) {
	r.Add(Entry{Kind: kind, Object: object, Message: message, Warning: true})
}

// Add records entries with the current time. Entries over the rate limit are only counted.
func (r *Recorder) Add(entries ...Entry) {
	if r == nil || len(entries) == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range entries {
		admit := r.limits.admit
		if e.Kind.fromWorkloads() {
			admit = r.shared.admit
		}
		if admit(e, len(r.pending[e.Kind]) >= maxPendingPerKind) {
			r.enqueue(e)
		}
	}
}

// enqueue requires r.mu.
func (r *Recorder) enqueue(e Entry) bool {
	if len(r.pending[e.Kind]) >= maxPendingPerKind {
		return false
	}
	r.pending[e.Kind] = append(r.pending[e.Kind], e.stamped())
	r.requestFlush()
	return true
}

// AddSample records a peer's measurements.
func (r *Recorder) AddSample(s Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) < maxSamples {
		r.samples = append(r.samples, s)
	}
	r.requestFlush()
}

// History returns the stored and the pending records. One that is being written may appear twice.
func (r *Recorder) History() History {
	r.summarizeDropped()
	r.mu.Lock()
	var pending []Entry
	for _, entries := range r.pending {
		pending = append(pending, entries...)
	}
	samples, writeErr := slices.Clone(r.samples), r.writeErr
	r.mu.Unlock()

	h := Read(r.stateDir)
	h.Entries, h.Samples = append(h.Entries, pending...), newest(append(h.Samples, samples...), maxSamples)
	if writeErr != nil {
		h.Problems = append(h.Problems, "the newest entries are only in memory: "+writeErr.Error())
	}
	return h
}

func (r *Recorder) requestFlush() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *Recorder) run() {
	defer close(r.done)
	ticker := time.NewTicker(summaryInterval)
	defer ticker.Stop()
	for {
		select {
		case <-r.wake:
		case <-ticker.C:
			r.summarizeDropped()
		case <-r.stop:
			r.summarizeDropped()
			r.flush()
			return
		}
		r.flush()
		select {
		case <-time.After(flushInterval):
		case <-r.stop:
		}
	}
}

func (r *Recorder) summarizeDropped() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.limits.summarize(r.enqueue)
	r.shared.summarize(r.enqueue)
}

func (r *Recorder) flush() {
	r.mu.Lock()
	defer r.mu.Unlock()
	written, firstErr := writeUnlocked(r, sampleFile, r.samples)
	r.samples = slices.Delete(r.samples, 0, written)
	for _, kind := range kinds {
		written, err := writeUnlocked(r, entryFile(kind), r.pending[kind])
		r.pending[kind] = slices.Delete(r.pending[kind], 0, written)
		firstErr = cmp.Or(firstErr, err)
	}
	if firstErr != nil && r.writeErr == nil {
		r.log.Warn("cannot write the timeline; retrying", "error", firstErr)
	}
	r.writeErr = firstErr
}

// writeUnlocked releases r.mu while it writes a queue. Other goroutines only append to the queue meanwhile.
func writeUnlocked[T any](r *Recorder, file logFile, queue []T) (written int, err error) {
	if len(queue) == 0 {
		return 0, nil
	}
	r.mu.Unlock()
	defer r.mu.Lock()
	if err := appendValues(r.stateDir, file, queue); err != nil {
		return 0, err
	}
	return len(queue), nil
}
