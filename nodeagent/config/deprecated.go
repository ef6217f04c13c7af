package config

import "github.com/tripod-cluster/tripod/api/networks"

// Shown is the former name of Configz.
//
// Deprecated: Use [Configz].
type Shown = Configz

// Against is the former name of NetworkWarnings.
//
// Deprecated: Use [Config.NetworkWarnings].
func (c Config) Against(cluster networks.Networks) (warnings []error) {
	return c.NetworkWarnings(cluster)
}

// Shown is the former name of Configz.
//
// Deprecated: Use [Config.Configz].
func (c Config) Shown(cgroupDriver, podLogsDir string) Configz {
	return c.Configz(cgroupDriver, podLogsDir)
}
