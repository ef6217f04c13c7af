package feature

import (
	"reflect"
	"sync"

	"github.com/tripod-cluster/tripod/api/peer"
)

// LiveConfig holds the configuration that is in effect. It is safe for concurrent use.
type LiveConfig struct {
	mu      sync.Mutex
	config  peer.Config
	changed chan struct{}
}

// NewLiveConfig returns a LiveConfig with the configuration of the start.
func NewLiveConfig(c peer.Config) *LiveConfig {
	return &LiveConfig{config: c, changed: make(chan struct{})}
}

// Set replaces the configuration.
func (l *LiveConfig) Set(c peer.Config) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if reflect.DeepEqual(l.config, c) {
		return
	}
	close(l.changed)
	l.config, l.changed = c, make(chan struct{})
}

// CurrentConfig returns the configuration that is in effect, and a channel that is closed at its next change. A new
// content of a file, such as a credential, comes with a new path, and the old path stays readable.
func (p *Peer) CurrentConfig() (peer.Config, <-chan struct{}) {
	if p.Live == nil {
		return p.Config, nil
	}
	p.Live.mu.Lock()
	defer p.Live.mu.Unlock()
	return p.Live.config, p.Live.changed
}
