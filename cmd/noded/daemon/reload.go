package daemon

import (
	"context"
	"os"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// proxyModeSwitchTimeout limits a change of the proxy mode. Traffic keeps flowing during the change.
const proxyModeSwitchTimeout = 2 * time.Minute

// reloader reloads noded.yaml on SIGHUP.
type reloader struct {
	node      *feature.Node
	config    *configuration
	dataplane *dataplane.Dataplane
	podCIDRs  networks.Ranges
	signals   <-chan os.Signal
}

func (r reloader) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.signals:
			r.reload(ctx)
		}
	}
}

// reload applies the settings that can change at runtime: the log level and the proxy settings. If the file cannot be
// read, nothing changes.
func (r reloader) reload(ctx context.Context) {
	ctx = journal.WithoutDeduplication(ctx)
	next, err := r.node.LoadConfig()
	if err != nil {
		r.node.Log.ErrorContext(ctx, "configuration not reloaded; the previous one stays in effect", "err", err)
		return
	}
	old := r.node.Config()
	if level, err := next.Level(); err == nil {
		r.config.logLevel.Set(level)
	}
	if need := config.NeedRestart(old, next); len(need) > 0 {
		r.node.Log.WarnContext(ctx, "these keys changed and need `systemctl restart noded` (pods keep running)", "keys", strings.Join(need, ", "))
	}
	if sameProxyConfig(old.Proxy, next.Proxy) {
		r.config.storeReloadedSettings(next)
		r.node.Log.Info("configuration reloaded")
		return
	}
	backend, err := modes.Open(PlaneOptions(next, r.podCIDRs, r.node.Log))
	if err != nil {
		r.node.Log.ErrorContext(ctx, "proxy mode not changed; the previous one stays in effect", "mode", next.Proxy.Mode, "err", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, proxyModeSwitchTimeout)
	defer cancel()
	if err := r.dataplane.SetBackend(ctx, backend); err != nil {
		r.node.Log.ErrorContext(ctx, "proxy mode not changed; the previous one stays in effect", "mode", next.Proxy.Mode, "err", err)
		return
	}
	r.config.storeReloadedSettings(next)
	r.node.Log.Info("configuration reloaded", "proxyMode", next.Proxy.Mode)
}

func sameProxyConfig(a, b config.Proxy) bool {
	return a.Mode == b.Mode && (a.Scheduler == b.Scheduler || a.Mode != modes.IPVS) && a.MasqueradeAll == b.MasqueradeAll &&
		a.MasqueradeBit == b.MasqueradeBit && (a.LocalhostNodePorts == b.LocalhostNodePorts || a.Mode == modes.IPVS) && strings.Join(a.NodePortAddresses, " ") == strings.Join(b.NodePortAddresses, " ")
}
