package coordinator

import (
	"errors"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/backup/configured"
)

var errDestinationChanged = errors.New("the backup destination was changed during the run: run `controld backup init` if the new one needs it, and start the run again")

// settings is feature.Peer.CurrentConfig. Every use reads it again.
type settings func() (peer.Config, <-chan struct{})

func (s settings) current() peer.Config {
	config, _ := s()
	return config
}

// destination names the current destination.
func (s settings) destination() string { return configured.Name(s.current()) }

// stopOnChange stops a task when its destination is no longer the current one. The operator may be about to remove the old
// one, and the new one must not wait for hours. New credentials for the same place do not stop the task.
func (s settings) stopOnChange(t *task, name string) {
	for {
		config, changed := s()
		if configured.Name(config) != name {
			t.cancel(errDestinationChanged)
			return
		}
		select {
		case <-changed:
		case <-t.ctx.Done():
			return
		}
	}
}
