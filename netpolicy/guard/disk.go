package guard

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"time"

	"github.com/tripod-cluster/tripod/internal/atomicfile"
	"github.com/tripod-cluster/tripod/netpolicy"
)

// saveEvery is for what no pod's isolation depends on.
const saveEvery = 10 * time.Second

// load reads what an earlier process knew.
func (g *Guard) load() {
	b, err := os.ReadFile(g.cfg.File)
	if err == nil {
		st := &netpolicy.State{}
		if err = json.Unmarshal(b, st); err == nil {
			g.told, g.saved = st, st.Pods
			for uid, p := range st.Pods {
				if len(p.Addrs) > 0 {
					g.addrs[uid] = p.Addrs
				}
			}
			g.change()
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		g.cfg.Log.Warn("what was known of network policies cannot be read; the cluster will tell it anew", "err", err)
	}
}

// keep puts what is known on disk, if it is not there.
func (g *Guard) keep() {
	g.mu.Lock()
	st, turn := g.current(), g.wanted
	g.mu.Unlock()
	if st != nil && turn != g.turn {
		g.save(st, turn)
	}
}

func (g *Guard) save(st *netpolicy.State, turn uint64) {
	b, err := json.Marshal(st)
	if err == nil {
		err = atomicfile.Write(g.cfg.File, bytes.NewReader(b), 0o600)
	}
	if err != nil {
		g.cfg.Log.Warn("what is known of network policies is not on disk: after a reboot pods wait for the cluster", "err", err)
	}
	g.saved, g.savedAt, g.turn = st.Pods, time.Now(), turn
}
