package plugintest

import "github.com/tripod-cluster/tripod/nodeagent/plugins"

// Who is the former name of Info.
//
// Deprecated: Use [Plugin.Info].
func (p *Plugin) Who() plugins.Plugin { return p.Info() }
