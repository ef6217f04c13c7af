package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
)

// MachineID returns the machine-id(5) of the system below root ("" for this host), or "" if it has none.
func MachineID(root string) string {
	text, err := os.ReadFile(filepath.Join(root, "/etc/machine-id"))
	if id := strings.TrimSpace(string(text)); err == nil && id != "uninitialized" {
		return id
	}
	return ""
}

// MachineIdentity fails if the state in stateDir was created on another machine. recorded is the machine ID that was
// stored with the state, or "" if there is none, and current is the result of MachineID. fix tells the operator what to
// do on a clone.
func MachineIdentity(recorded, current, stateDir, fix string) health.Result {
	switch {
	case current == "":
		return health.CheckMachineIdentity.Warn("this host has no machine ID, so a clone of it cannot be detected", "run `systemd-machine-id-setup`")
	case recorded == "":
		return health.CheckMachineIdentity.Pass("no other machine's ID is recorded for " + stateDir)
	case recorded != current:
		return health.CheckMachineIdentity.Fail(fmt.Sprintf("%s was created on a machine with another /etc/machine-id, so this host appears to be a clone", stateDir), fix)
	}
	return health.CheckMachineIdentity.Pass(stateDir + " was created on this machine")
}
