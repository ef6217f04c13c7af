package daemon

import (
	upgradenode "github.com/tripod-cluster/tripod/features/upgrade/node"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
)

// Upkeep locates the files that noded exchanges with its package upgrade agent.
var Upkeep = upkeep.Place{Daemon: "noded"}

// ResetSupply removes the peers from containerd's registry mirror configuration.
func ResetSupply() error { return upgradenode.RegistryMirrors("").Set(nil) }
