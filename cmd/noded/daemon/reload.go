package daemon

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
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

// reloader reloads the configuration on SIGHUP, and when the site's settings change.
type reloader struct {
	node      *feature.Node
	config    *configuration
	dataplane *dataplane.Dataplane
	podCIDRs  networks.Ranges
	signals   <-chan os.Signal
	// started is closed when systemd has been told that the start has ended.
	started <-chan struct{}
	// onSignal is called after each reload that the operator has asked for.
	onSignal func()

	mu sync.Mutex // held during a reload
}

func (r *reloader) run(ctx context.Context) {
	for started := r.started; ; {
		select {
		case <-ctx.Done():
			return
		case <-r.signals:
		case <-started: // systemd takes a reload during the start for done, and sends no signal.
			if started = nil; !r.isEdited() {
				continue
			}
		}
		_ = r.reload(ctx) // It logs its error.
		r.onSignal()
	}
}

// isEdited reports whether a reload would change a setting.
func (r *reloader) isEdited() bool {
	next, err := r.node.LoadConfig()
	current := r.node.Config()
	return err == nil && (next.LogLevel != current.LogLevel || !sameProxyConfig(current.Proxy, next.Proxy) ||
		next.ContainerLogSyslog != current.ContainerLogSyslog || next.ContainerLogSyslogCA != current.ContainerLogSyslogCA)
}

// reload applies the settings that can change at runtime: the log level, the syslog server and the proxy settings. After
// an error, nothing has changed.
func (r *reloader) reload(ctx context.Context) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	ctx = journal.WithoutDeduplication(ctx)
	next, err := r.node.LoadConfig()
	if err != nil {
		r.node.Log.ErrorContext(ctx, "configuration not reloaded; the previous one stays in effect", "err", err)
		return err
	}
	old := r.node.Config()
	if need := config.NeedRestart(old, next); len(need) > 0 {
		r.node.Log.WarnContext(ctx, "these keys changed and need `systemctl restart noded` (pods keep running)", "keys", strings.Join(need, ", "))
	}
	var changed []any
	if !sameProxyConfig(old.Proxy, next.Proxy) {
		if err := r.switchProxy(ctx, next); err != nil {
			r.node.Log.ErrorContext(ctx, "proxy mode not changed; the previous one stays in effect", "mode", next.Proxy.Mode, "err", err)
			return fmt.Errorf("cannot change the Service rules: %w", err)
		}
		changed = []any{"proxyMode", next.Proxy.Mode}
	}
	if level, err := next.Level(); err == nil {
		r.config.logLevel.Set(level)
	}
	r.config.storeReloadedSettings(next)
	r.node.Log.Info("configuration reloaded", changed...)
	return nil
}

func (r *reloader) switchProxy(ctx context.Context, next config.Config) error {
	backend, err := modes.Open(PlaneOptions(next, r.podCIDRs, r.node.Log))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, proxyModeSwitchTimeout)
	defer cancel()
	return r.dataplane.SetBackend(ctx, backend)
}

func sameProxyConfig(a, b config.Proxy) bool {
	return a.Mode == b.Mode && (a.Scheduler == b.Scheduler || a.Mode != modes.IPVS) && a.MasqueradeAll == b.MasqueradeAll &&
		a.MasqueradeBit == b.MasqueradeBit && (a.LocalhostNodePorts == b.LocalhostNodePorts || a.Mode == modes.IPVS) && strings.Join(a.NodePortAddresses, " ") == strings.Join(b.NodePortAddresses, " ")
}
