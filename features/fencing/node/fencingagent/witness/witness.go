// Package witness renews the fencing leases of other nodes. It adds a clock, a lock and a file to fencing.Witness.
package witness

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

const (
	fileFormat = 1
	// suspectLimit is the silence after which a holder is no longer reported. It may have moved to other witnesses.
	suspectLimit = time.Minute
)

type stateFile struct {
	Format int `json:"format"`
	fencing.WitnessState
}

// Witness is safe for concurrent use. Only Revoke waits for the disk.
type Witness struct {
	path string
	now  func() time.Duration

	saveMu sync.Mutex // orders the writes of the file

	mu          sync.Mutex
	rules       *fencing.Witness
	saved       fencing.WitnessState
	lastRequest time.Duration
}

// Open loads the state at path. If that fails, revocations may be lost, so the witness takes a new ID.
func Open(path string, now func() time.Duration) (*Witness, error) {
	w := &Witness{path: path, now: now, lastRequest: now()}
	var file stateFile
	if data, err := os.ReadFile(path); err != nil || json.Unmarshal(data, &file) != nil || file.Format != fileFormat || file.ID == "" {
		file.WitnessState = fencing.WitnessState{ID: rand.Text()}
		if err := w.save(file.WitnessState); err != nil {
			return nil, err
		}
	}
	w.rules, w.saved = fencing.NewWitness(file.WitnessState, now()), file.WitnessState
	return w, nil
}

func (w *Witness) save(state fencing.WitnessState) error {
	data, err := json.Marshal(stateFile{fileFormat, state})
	if err == nil {
		err = os.MkdirAll(filepath.Dir(w.path), 0o700)
	}
	if err == nil {
		err = atomicfile.Write(w.path, bytes.NewReader(data), 0o600)
	}
	if err != nil {
		return fmt.Errorf("save the state of the fencing witness: %w", err)
	}
	return nil
}

// ID identifies the witness's stored state.
func (w *Witness) ID() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.saved.ID
}

// Renew answers a request of the named node.
func (w *Witness) Renew(node string, req fencing.RenewRequest) fencing.RenewResponse {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastRequest = w.now()
	return w.rules.Renew(node, req, w.lastRequest)
}

// Status reports a lease as revoked only if the revocation is on disk.
func (w *Witness) Status(ref fencing.LeaseRef) fencing.WitnessStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	status := w.rules.Status(ref, w.now())
	status.Revoked = status.Revoked && slices.Contains(w.saved.Revoked[ref.Node], ref.Lease)
	return status
}

// Revoke stops the renewals of a lease at once, and returns when the revocation is on disk.
func (w *Witness) Revoke(ref fencing.LeaseRef) error {
	revoke := func() fencing.WitnessState {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.rules.Revoke(ref)
	}
	revoke()
	w.saveMu.Lock()
	defer w.saveMu.Unlock()
	if w.Status(ref).Revoked {
		return nil
	}
	state := revoke() // This state includes the revocations that arrived during the wait.
	if err := w.save(state); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.saved = state
	return nil
}

// Suspects returns the leases whose holders have recently become silent.
func (w *Witness) Suspects() []fencing.LeaseRef {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rules.Suspects(w.now(), suspectLimit)
}

// InUse reports whether another node may still depend on this witness.
func (w *Witness) InUse() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now()-w.lastRequest < fencing.Duration
}
