package guard

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/internal/host/atomicfile"
)

// saveInterval is how often changes that affect no pod's isolation are saved.
const saveInterval = 10 * time.Second

// loadStateFile reads the State that the previous process saved.
func (g *Guard) loadStateFile() {
	b, err := os.ReadFile(g.cfg.File)
	if err == nil {
		st := &netpolicy.State{}
		if err = json.Unmarshal(b, st); err == nil {
			g.state, g.savedPods = st, st.Pods
			for uid, p := range st.Pods {
				if len(p.Addrs) > 0 {
					g.podIPsByUID[uid] = p.Addrs
				}
			}
			g.markDirty()
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.cfg.Log.Warn("the saved network policy state cannot be read; waiting for the control plane to send it again", "err", err)
	}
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

func (g *Guard) saveStateFile(st *netpolicy.State, generation uint64) {
	b, err := json.Marshal(st)
	if err == nil {
		err = atomicfile.Write(g.cfg.File, bytes.NewReader(b), 0o600)
	}
	if err != nil {
		g.cfg.Log.Warn("cannot save the network policy state; after a reboot, pods will wait for the control plane", "err", err)
	}
	g.savedPods, g.savedAt, g.savedGeneration = st.Pods, time.Now(), generation
}
