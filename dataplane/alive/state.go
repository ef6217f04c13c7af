package alive

import (
	"context"
	"slices"

	"github.com/tripod-cluster/tripod/internal/host/statefile"
)

// loadState returns the nodes that the previous process considered dead.
func (w *Watch) loadState() (nodes []string) {
	if w.cfg.StateFile == "" {
		return nil
	}
	nodes, err := statefile.Read[[]string](w.cfg.StateFile)
	if err != nil {
		w.log.Warn("cannot read the saved list of dead nodes; they are treated as alive until the control plane marks them NotReady", "err", err)
		return nil
	}
	return nodes
}

// saveLoop stores the list of dead nodes until ctx is done.
func (w *Watch) saveLoop(ctx context.Context) {
	if w.cfg.StateFile == "" {
		return
	}
	writer := statefile.NewWriter[[]string](w.cfg.StateFile, func(err error) {
		w.log.Warn("cannot save the list of dead nodes; retrying, because they would count as alive after a restart of noded", "err", err)
	})
	defer writer.Close()
	for saved := w.loadState(); ; {
		select {
		case <-ctx.Done():
		case <-w.saveRequested:
		}
		if current := w.deadNodes(); !slices.Equal(current, saved) {
			writer.Save(current)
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
