package guard

import (
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/internal/host/statefile"
)

// saveInterval is how often changes that affect no pod's isolation are saved.
const saveInterval = 10 * time.Second

// loadStateFile reads the State that the previous process saved.
func (g *Guard) loadStateFile() {
	st, err := statefile.Read[*netpolicy.State](g.cfg.File)
	if err != nil {
		g.cfg.Log.Warn("the saved network policy state cannot be read; waiting for the control plane to send it again", "err", err)
		return
	}
	if st == nil {
		return
	}
	g.state, g.savedPods = st, st.Pods
	for uid, p := range st.Pods {
		if len(p.Addrs) > 0 {
			g.podIPsByUID[uid] = p.Addrs
		}
	}
	g.markDirty()
}

// saveIfChanged saves the current State unless it is already on disk.
func (g *Guard) saveIfChanged() {
	g.mu.Lock()
	st, generation := g.stateToEnforce(), g.generation
	g.mu.Unlock()
	if st != nil && generation != g.savedGeneration {
		g.saveStateFile(st, generation)
	}
}

// saveStateFile leaves savedGeneration unchanged after a failure, so that saveIfChanged tries again.
func (g *Guard) saveStateFile(st *netpolicy.State, generation uint64) {
	err := statefile.Write(g.cfg.File, st)
	if err != nil && !g.isSaveFailing {
		g.cfg.Log.Warn("cannot save the network policy state; retrying, because a reboot without a reachable peer would use an older one", "err", err)
	}
	if g.isSaveFailing = err != nil; g.isSaveFailing {
		return
	}
	g.savedPods, g.savedAt, g.savedGeneration = st.Pods, time.Now(), generation
}
