package alive

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"slices"

	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// loadState returns the nodes that the previous process considered dead.
func (w *Watch) loadState() (nodes []string) {
	if w.cfg.StateFile == "" {
		return nil
	}
	b, err := os.ReadFile(w.cfg.StateFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(b, &nodes)
	}
	if err != nil {
		w.log.Warn("cannot read the saved list of dead nodes; they are treated as alive until the control plane marks them NotReady", "err", err)
		return nil
	}
	return nodes
}

// saveLoop stores the list of dead nodes until ctx is done. It has its own goroutine, so that a slow disk does not
// delay pings.
func (w *Watch) saveLoop(ctx context.Context) {
	if w.cfg.StateFile == "" {
		return
	}
	for saved := w.loadState(); ; {
		select {
		case <-ctx.Done():
		case <-w.saveRequested:
		}
		if current := w.deadNodes(); !slices.Equal(current, saved) {
			b, err := json.Marshal(current)
			if err == nil {
				err = atomicfile.Write(w.cfg.StateFile, bytes.NewReader(b), 0o600)
			}
			if err != nil {
				w.log.Warn("cannot save the list of dead nodes; after a restart of noded they are treated as alive until the control plane marks them NotReady", "err", err)
			}
			saved = current
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// deadNodes lists the nodes that are not alive, by name.
func (w *Watch) deadNodes() []string {
	return slices.DeleteFunc(w.Silent(), w.Alive)
}
