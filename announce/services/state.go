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

	"github.com/tripod-cluster/tripod/announce"
	"github.com/tripod-cluster/tripod/internal/atomicfile"
)

// keep writes down what is here, for the next process.
func (k *Keeper) keep() {
	all := slices.SortedFunc(maps.Keys(k.held), netip.Addr.Compare)
	k.mu.Lock()
	k.have = all
	k.mu.Unlock()
	state := map[netip.Addr]string{}
	for a, h := range k.held {
		state[a] = h.from
	}
	k.state.save(state)
}

// stateWriter writes a state file in the background, so that a slow or hung disk delays no announcement or renewal.
type stateWriter struct {
	file   string
	failed func(error)
	write  func(file string, state any) error // nil: writeState

	writing sync.WaitGroup
	mu      sync.Mutex
	pending any // the newest state that is not written yet
	busy    bool
}

// save schedules a state to be written in place of any that still waits. The state must not change afterwards.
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
			w.failed(err)
		}
	}
}

// wait returns when the last state has been written.
func (w *stateWriter) wait() { w.writing.Wait() }

// adopt finds the addresses that an earlier process left here and the kernel still has. Others have the rest by now.
func (k *Keeper) adopt() {
	all, err := readState[map[netip.Addr]string](k.cfg.StateFile)
	if err != nil {
		k.log.Warn("which load balancers' addresses were here is not known", "err", err)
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
		k.held[a] = &holding{link: link, from: from, told: tellTimes, renew: now, until: now.Add(Lifetime), asked: now}
		k.probes.trusted[a] = now
		_, _ = k.wire(link, a) // to hear rivals; its failure is told when there is something to say
	}
	k.keep()
}

// writeState writes a file for the next process, which root alone may read.
func writeState(file string, state any) error {
	b, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return atomicfile.Write(file, bytes.NewReader(b), 0o600)
}

// readState reads it; one that is not there is empty.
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

// Reset takes from this host what a Keeper and a Speaker that do not run any more left on it.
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
	return errors.Join(append(errs, removeTables(handoverTable), removeTables(deadEndTable))...)
}
