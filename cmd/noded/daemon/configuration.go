package daemon

import (
	"log/slog"
	"sync"

	"github.com/tripod-cluster/tripod/nodeagent/config"
)

// configuration holds the settings of noded.yaml that are in effect.
type configuration struct {
	logLevel         slog.LevelVar
	reloaded         chan struct{} // tells serveProxyPorts that cfg has changed
	proxyModeChanged chan struct{} // tells the watch of Services that proxy.mode has changed
	syslogReloaded   chan struct{} // tells the forwarder of container logs that cfg has changed

	mu  sync.Mutex
	cfg config.Config
}

func (c *configuration) current() config.Config {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cfg
}

// storeReloadedSettings stores the reloaded proxy settings, log level and syslog server. All other settings keep their
// running values.
func (c *configuration) storeReloadedSettings(next config.Config) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cfg.Proxy.Mode != next.Proxy.Mode {
		select {
		case c.proxyModeChanged <- struct{}{}:
		default:
		}
	}
	c.cfg.Proxy, c.cfg.LogLevel = next.Proxy, next.LogLevel
	c.cfg.ContainerLogSyslog, c.cfg.ContainerLogSyslogCA = next.ContainerLogSyslog, next.ContainerLogSyslogCA
	select {
	case c.syslogReloaded <- struct{}{}:
	default:
	}
	select {
	case c.reloaded <- struct{}{}:
	default:
	}
}
