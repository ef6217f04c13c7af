package noded

import (
	"github.com/tripod-cluster/tripod/noded/internal/artifacts"
	"github.com/tripod-cluster/tripod/upkeep"
)

// Upkeep locates the files that noded exchanges with its package upgrade agent.
var Upkeep = upkeep.Place{Daemon: "noded"}

// ResetSupply removes the peers from containerd's registry mirror configuration.
func ResetSupply() error { return artifacts.RegistryMirrors("").Set(nil) }
