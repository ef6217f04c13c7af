package services

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// saveState publishes the held addresses and stores them for the next process.
func (k *L2Announcer) saveState() {
	all := slices.SortedFunc(maps.Keys(k.held), netip.Addr.Compare)
	k.mu.Lock()
	k.heldAddrs = all
	k.mu.Unlock()
	state := map[netip.Addr]string{}
	for a, h := range k.held {
		state[a] = h.previousOwner
	}
	k.state.save(state)
}

// stateWriter writes a state file in the background, so that a slow or hung disk delays no announcement or renewal.
type stateWriter struct {
	file    string
	onError func(error)
	write   func(file string, state any) error // nil: writeState

	writing sync.WaitGroup
	mu      sync.Mutex
	pending any // the newest state that is not written yet
	busy    bool
}

// save schedules a write of state, replacing any pending write. The caller must not modify state afterwards.
func (w *stateWriter) save(state any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = state
	if !w.busy {
		w.busy = true
		w.writing.Go(w.flush)
	}
}

func (w *stateWriter) flush() {
	write := w.write
	if write == nil {
		write = writeState
	}
	for {
		w.mu.Lock()
		state := w.pending
		w.pending, w.busy = nil, state != nil
		w.mu.Unlock()
		if state == nil {
			return
		}
		if err := write(w.file, state); err != nil {
			w.onError(err)
		}
	}
}

// wait returns when the last state has been written.
func (w *stateWriter) wait() { w.writing.Wait() }

// adoptPreviousAddresses takes over the addresses of the previous process that have not expired. Other nodes hold the rest by now.
func (k *L2Announcer) adoptPreviousAddresses() {
	all, err := readState[map[netip.Addr]string](k.cfg.StateFile)
	if err != nil {
		k.log.Warn("cannot read which load balancer addresses this node held before the restart", "err", err)
	}
	now := time.Now()
	for a, from := range all {
		link, err := announce.Interface(a)
		if err != nil {
			continue
		}
		if had, own, err := announce.Has(link, a); err != nil || !had || own {
			continue
		}
		k.held[a] = &heldAddress{link: link, previousOwner: from, announcementsSent: announceCount, renewAt: now, expiresAt: now.Add(Lifetime), probedAt: now}
		k.probes.skipProbeAfter[a] = now
		_, _ = k.connFor(link, a) // Listen for conflicts. The next announcement reports a failure.
	}
	k.saveState()
}

// writeState atomically writes a state file that only root can read.
func writeState(file string, state any) error {
	b, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, bytes.NewReader(b), 0o600)
}

// readState reads a state file. A missing file yields the zero value.
func readState[T any](file string) (all T, err error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return all, nil
	}
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	return all, err
}

// Reset removes the addresses and rules that a stopped L2Announcer and Speaker left on this host.
func Reset(stateFile string) error {
	all, err := readState[map[netip.Addr]string](stateFile)
	errs := []error{err}
	for a := range all {
		link, err := announce.Interface(a)
		if err != nil {
			continue // its network is gone, and so is the address
		}
		if had, own, err := announce.Has(link, a); err == nil && had && !own {
			_, err = announce.Remove(link, a)
			errs = append(errs, err)
		}
	}
	return errors.Join(append(errs, removeTables(handoverTable), removeTables(rejectTable))...)
}
