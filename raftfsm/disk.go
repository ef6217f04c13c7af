package raftfsm

import (
	"fmt"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// starvedAfter is how late a timer must be handled to show that this process is short of CPU. A disk call then waits
	// that long after each of its system calls.
	starvedAfter   = 50 * time.Millisecond
	maxStallFactor = 5
	// maxSyncsPerCall covers an append that starts a new log segment.
	maxSyncsPerCall = 6
)

// diskWatch watches the calls to the disk that are under way, and the space left.
// hashicorp/raft writes its log from its main loop: while such a call hangs, a leader
// neither commits nor steps down, but its heartbeats go on and keep others from
// electing. So heartbeats are withheld when a call takes longer than stall, and the
// process is ended when it takes longer than deadline. The stall limit grows while the other
// voters' disks are slow too, because a new leader would then be no faster.
type diskWatch struct {
	slow, stall, deadline time.Duration
	minFree               int64
	free                  func() (int64, error)
	log                   *slog.Logger
	fatal                 func(error)

	stalled atomic.Bool
	full    atomic.Bool
	freeNow atomic.Int64

	mu    sync.Mutex
	calls map[uint64]diskCall
	next  uint64

	lastCheck  time.Time
	lastCall   time.Duration
	appends    appendLatency
	quorumWait time.Duration // see quorumDiskWait
}

type diskCallKind int

const (
	blockingCall   diskCallKind = iota // Raft waits for it
	appendCall                         // a blocking call whose duration is comparable between peers
	backgroundCall                     // no commit waits for it, so it is never a stall
)

type diskCall struct {
	kind   diskCallKind
	what   string
	began  time.Time
	warned bool
	paused time.Duration // the part of its duration in which this process was short of CPU
}

func newDiskWatch(c *Config, fatal func(error)) *diskWatch {
	w := &diskWatch{
		slow: c.DiskSlow, stall: c.DiskStall, deadline: c.DiskDeadline,
		minFree: c.MinFreeBytes, free: c.faults.free,
		log: c.Logger, fatal: fatal, calls: map[uint64]diskCall{},
	}
	if w.free == nil {
		dir := c.Dir
		w.free = func() (int64, error) { return freeBytes(dir) }
	}
	w.measure()
	return w
}

func freeBytes(dir string) (int64, error) {
	var st syscall.Statfs_t
	if err := syscall.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("measure the free space of %s: %w", dir, err)
	}
	return int64(st.Bavail) * st.Bsize, nil
}

// begin notes a call; the returned func notes its end.
func (w *diskWatch) begin(what string) (end func()) { return w.beginKind(blockingCall, what) }

func (w *diskWatch) beginKind(kind diskCallKind, what string) (end func()) {
	w.mu.Lock()
	id := w.next
	w.next++
	w.calls[id] = diskCall{kind: kind, what: what, began: time.Now()}
	w.mu.Unlock()
	return func() {
		w.mu.Lock()
		c := w.calls[id]
		delete(w.calls, id)
		w.lastCall = time.Since(c.began)
		if kind == appendCall && !w.checkOverdue() {
			w.appends.observe(time.Now(), w.lastCall-c.paused)
		}
		idle := len(w.calls) == 0
		w.mu.Unlock()
		if idle {
			w.stalled.Store(false)
		}
		if c.warned {
			w.log.Warn("the disk is responding again", "call", c.what, "took", time.Since(c.began))
		}
	}
}

// checkOverdue reports whether this process has just been short of CPU, which check has yet to subtract from the running
// calls. The caller holds mu.
func (w *diskWatch) checkOverdue() bool { return time.Since(w.lastCheck) > w.interval()+starvedAfter }

func (w *diskWatch) interval() time.Duration {
	return max(min(w.stall/4, 250*time.Millisecond), 5*time.Millisecond)
}

func (w *diskWatch) report() diskReport {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := diskReport{Latency: w.appends.average, Slow: w.appends.slow, Wait: w.lastCall}
	for _, c := range w.calls {
		r.Wait = max(r.Wait, time.Since(c.began))
	}
	return r
}

func (w *diskWatch) setQuorumWait(wait time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.quorumWait = wait
}

func (w *diskWatch) run(stop <-chan struct{}) {
	tick, checked := time.NewTicker(w.interval()), time.Now()
	defer tick.Stop()
	space := time.NewTicker(time.Second)
	defer space.Stop()
	for {
		select {
		case <-stop:
			return
		case <-space.C:
			w.measure()
		case due := <-tick.C:
			// A goroutine that a timer wakes runs first, but one that returns from a system call waits in the global run
			// queue. This goroutine must wait there too, or it would blame that time on the disk.
			runtime.Gosched()
			now, starved := time.Now(), time.Duration(0)
			if now.Sub(due) > starvedAfter {
				starved = now.Sub(checked)
			}
			w.check(now, starved)
			checked = now
		}
	}
}

// check examines the running calls. starved is the time since the last check if this process was short of CPU, and
// otherwise 0. That time does not count towards a stall or the deadline, until a call has taken maxStallFactor times
// that limit.
func (w *diskWatch) check(now time.Time, starved time.Duration) {
	var dead *diskCall
	stalled := false
	w.mu.Lock()
	w.lastCheck = now
	for id, c := range w.calls {
		took := now.Sub(c.began)
		if took > w.slow && !c.warned {
			c.warned = true
			w.log.Warn("the disk is slow", "call", c.what, "waited", took)
		}
		c.paused += min(starved, took)
		w.calls[id] = c
		overdue := took-c.paused > w.stall || took > maxStallFactor*w.stall
		if overdue && c.kind != backgroundCall && took > maxSyncsPerCall*w.quorumWait {
			stalled = true
		}
		if took-c.paused > w.deadline || took > maxStallFactor*w.deadline {
			dead = &c
		}
	}
	if was := w.stalled.Swap(stalled); stalled && !was {
		w.log.Error("the disk hangs: heartbeats are withheld so that another peer is elected", "limit", w.stall)
	}
	w.mu.Unlock()
	if dead != nil {
		w.fatal(fmt.Errorf("the disk did not respond for %v (%s): this peer is exiting so that the others can continue; check the disk and the kernel log, then start it again", w.deadline, dead.what))
	}
}

func (w *diskWatch) measure() {
	free, err := w.free()
	if err != nil {
		w.log.Warn("cannot measure free disk space", "error", err)
		return
	}
	w.freeNow.Store(free)
	full := free < w.minFree
	if was := w.full.Swap(full); full != was {
		if full {
			w.log.Error("disk space is running out: this peer accepts no writes while it leads; free some space", "free", free, "needed", w.minFree)
		} else {
			w.log.Info("disk space is back: writes are accepted again", "free", free)
		}
	}
}
