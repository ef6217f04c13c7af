package noded

import (
	"context"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/internal/host/journal"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// proxyModeSwitchTimeout limits a change of the proxy mode. Traffic keeps flowing during the change.
const proxyModeSwitchTimeout = 2 * time.Minute

// reload applies the settings that can change at runtime: the log level and the proxy settings. If the file cannot be
// read, nothing changes.
func (d *daemon) reload(ctx context.Context) {
	ctx = journal.WithoutDeduplication(ctx)
	next, err := d.loadConfig()
	if err != nil {
		d.node.Log.ErrorContext(ctx, "configuration not reloaded; the previous one stays in effect", "err", err)
		return
	}
	old := d.config()
	if level, err := next.Level(); err == nil {
		d.logLevel.Set(level)
	}
	if need := config.NeedRestart(old, next); len(need) > 0 {
		d.node.Log.WarnContext(ctx, "these keys changed and need `systemctl restart noded` (pods keep running)", "keys", strings.Join(need, ", "))
	}
	if sameProxyConfig(old.Proxy, next.Proxy) {
		d.storeReloadedSettings(next)
		d.node.Log.Info("configuration reloaded")
		return
	}
	backend, err := modes.Open(PlaneOptions(next, d.networks.Active.Pods, d.node.Log))
	if err != nil {
		d.node.Log.ErrorContext(ctx, "proxy mode not changed; the previous one stays in effect", "mode", next.Proxy.Mode, "err", err)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, proxyModeSwitchTimeout)
	defer cancel()
	if err := d.dataplane.SetBackend(ctx, backend); err != nil {
		d.node.Log.ErrorContext(ctx, "proxy mode not changed; the previous one stays in effect", "mode", next.Proxy.Mode, "err", err)
		return
	}
	d.storeReloadedSettings(next)
	d.node.Log.Info("configuration reloaded", "proxyMode", next.Proxy.Mode)
}

// storeReloadedSettings stores the reloaded proxy settings and log level. All other settings keep their running values.
func (d *daemon) storeReloadedSettings(next config.Config) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cfg.Proxy.Mode != next.Proxy.Mode {
		select {
		case d.proxyModeChanged <- struct{}{}:
		default:
		}
	}
	d.cfg.Proxy, d.cfg.LogLevel = next.Proxy, next.LogLevel
	select {
	case d.configReloaded <- struct{}{}:
	default:
	}
}

func sameProxyConfig(a, b config.Proxy) bool {
	return a.Mode == b.Mode && (a.Scheduler == b.Scheduler || a.Mode != modes.IPVS) && a.MasqueradeAll == b.MasqueradeAll &&
		a.MasqueradeBit == b.MasqueradeBit && (a.LocalhostNodePorts == b.LocalhostNodePorts || a.Mode == modes.IPVS) && strings.Join(a.NodePortAddresses, " ") == strings.Join(b.NodePortAddresses, " ")
}
