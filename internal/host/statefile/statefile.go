// Package statefile keeps a daemon's state in a JSON file for its next start.
package statefile

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const retryInterval = 5 * time.Second

// Read reads a state file. A missing file yields the zero value.
func Read[T any](path string) (state T, err error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return state, nil
	}
	if err != nil {
		return state, err
	}
	err = json.Unmarshal(text, &state)
	return state, err
}

// Write atomically writes a state file that only its owner can read.
func Write[T any](path string, state T) error {
	text, err := json.Marshal(state)
	if err != nil {
		return err
	}
	return atomicfile.Write(path, bytes.NewReader(text), 0o600)
}

// Writer writes a state file in the background, so that a slow or hung disk delays nothing else. It repeats a failed
// write, because a full disk usually gets room again before the state changes. It is safe for concurrent use.
type Writer[T any] struct {
	// Write is the function Write. A test can replace it before the first Save.
	Write func(path string, state T) error

	path    string
	onError func(error)
	closed  chan struct{}
	writing sync.WaitGroup

	mu        sync.Mutex
	pending   *T // the newest state that is not being written yet
	isWriting bool
}

// NewWriter returns a Writer that calls onError for the first of each series of failures.
func NewWriter[T any](path string, onError func(error)) *Writer[T] {
	return &Writer[T]{Write: Write[T], path: path, onError: onError, closed: make(chan struct{})}
}

// Save schedules a write of state, which replaces any pending one. The caller must not modify state afterwards.
func (w *Writer[T]) Save(state T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = &state
	if !w.isWriting {
		w.isWriting = true
		w.writing.Go(w.flush)
	}
}

// Close makes a last attempt to write a state that is not on disk yet, and waits for it.
func (w *Writer[T]) Close() {
	w.mu.Lock()
	if !w.isClosed() {
		close(w.closed)
	}
	w.mu.Unlock()
	w.writing.Wait()
}

func (w *Writer[T]) isClosed() bool {
	select {
	case <-w.closed:
		return true
	default:
		return false
	}
}

func (w *Writer[T]) flush() {
	var failed *T
	for state := w.next(nil); state != nil; state = w.next(failed) {
		isLastAttempt := w.isClosed()
		err := w.Write(w.path, *state)
		if err != nil && failed == nil {
			w.onError(err)
		}
		failed = nil
		if err != nil && !isLastAttempt {
			failed = state
			select {
			case <-w.closed:
			case <-time.After(retryInterval):
			}
		}
	}
}

// next returns the pending state, or else the one whose write has failed. If it returns nil, flush must end.
func (w *Writer[T]) next(failed *T) *T {
	w.mu.Lock()
	defer w.mu.Unlock()
	state := w.pending
	if state == nil {
		state = failed
	}
	w.pending, w.isWriting = nil, state != nil
	return state
}
