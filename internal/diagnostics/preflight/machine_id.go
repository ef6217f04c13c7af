package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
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
func MachineIdentity(recorded, current, stateDir, fix string) Result {
	const check = "machine-identity"
	switch {
	case current == "":
		return Warn(check, "this host has no machine ID, so a clone of it cannot be detected", "run `systemd-machine-id-setup`")
	case recorded == "":
		return Pass(check, "no other machine's ID is recorded for "+stateDir)
	case recorded != current:
		return Fail(check, fmt.Sprintf("%s was created on a machine with another /etc/machine-id, so this host appears to be a clone", stateDir), fix)
	}
	return Pass(check, stateDir+" was created on this machine")
}
