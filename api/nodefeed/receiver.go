package nodefeed

import (
	"encoding/json"
	"log/slog"
	"sync"
	"time"
)

// Receiver holds what a node has received apart from the Nodes: the settings, and the readiness of its peer. It is safe
// for concurrent use.
type Receiver struct {
	log *slog.Logger

	mu         sync.Mutex
	extensions nodeExtensions
	settings   Settings
	digest     uint64        // of the last settings frame; zero before the first
	changed    chan struct{} // closed when settings are received
	ready      bool
	readyUntil time.Time // when ready last became false
	denial     error     // why the feed was denied; nil once a stream has opened
	outageAt   time.Time // when the feed was interrupted; zero while it is current
}

// NewReceiver returns a Receiver that knows no settings.
func NewReceiver(log *slog.Logger) *Receiver {
	return &Receiver{log: log, changed: make(chan struct{})}
}

// Settings returns the latest settings, and a channel that is closed when they may have changed.
func (r *Receiver) Settings() (Settings, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.settings, r.changed
}

// PeerReadyWithin reports whether the node has a stream from a peer that is ready, or had one less than d ago.
func (r *Receiver) PeerReadyWithin(d time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ready || time.Since(r.readyUntil) < d
}

func (r *Receiver) setReady(ready bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ready && !ready {
		r.readyUntil = time.Now()
	}
	r.ready = ready
}

// Outage returns for how long the feed has been interrupted. It is zero once a new stream has caught up, and while the peer
// denies the feed.
func (r *Receiver) Outage() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.outageAt.IsZero() {
		return 0
	}
	return time.Since(r.outageAt)
}

func (r *Receiver) setInterrupted(interrupted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !interrupted {
		r.outageAt = time.Time{}
	} else if r.outageAt.IsZero() {
		r.outageAt = time.Now()
	}
}

// Denial returns the error with which a peer has denied the feed, or nil if a stream has opened since. The node receives no
// settings meanwhile.
func (r *Receiver) Denial() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.denial
}

func (r *Receiver) setDenial(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.denial = err
}

func (r *Receiver) settingsDigest() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.digest
}

// receiveSettings only logs an invalid payload, because the stream must go on delivering the Nodes.
func (r *Receiver) receiveSettings(digest uint64, payload []byte) {
	var settings Settings
	if err := json.Unmarshal(payload, &settings); err != nil {
		r.log.Warn("cannot decode the cluster's settings; keeping the previous ones", "err", err)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.settings, r.digest = r.settings.merge(settings), digest
	close(r.changed)
	r.changed = make(chan struct{})
}
