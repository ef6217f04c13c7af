package daemon

import (
	supplynode "github.com/tripod-cluster/tripod/features/supply/node"
	"github.com/tripod-cluster/tripod/features/upgrade/upkeep"
)

// Upkeep locates the files that noded exchanges with its package upgrade agent.
var Upkeep = upkeep.Place{Daemon: "noded"}

// ResetSupply removes the peers from containerd's registry mirror configuration.
func ResetSupply() error { return supplynode.RegistryMirrors("").Set(nil) }
