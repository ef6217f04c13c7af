// Package hostidentity checks that a peer's state directory belongs to the host that it is on.
//
// Two hosts with one Raft ID could vote twice, so a clone of a peer must not start. A host counts as a clone if it has
// neither the recorded machine ID nor the peer's address. A new machine ID alone is accepted, because it also results from
// a reinstalled operating system or a disk that was moved to a spare server. A clone that keeps the machine ID is
// recognized when the original answers at the peer's address.
package hostidentity

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/preflight"
	"github.com/tripod-cluster/tripod/pki"
)

// File returns the path of the recorded machine ID.
func File(stateDir string) string { return filepath.Join(stateDir, "machine-id") }

// Check fails if this host, whose machine ID is given, is a clone of the peer.
func Check(stateDir string, id peer.Identity, machineID string) preflight.Result {
	if machineID != "" && !LacksAddress(id) {
		return preflight.Pass("machine-identity", "this host is the peer "+id.Name)
	}
	fix := "run `controld reset --yes` on this host, which does not affect the original; if this host replaces " + id.Name + ", give it the address " + id.Address + " instead"
	if recorded(stateDir) == cloneMarker && LacksAddress(id) {
		return preflight.Fail("machine-identity", "another host has answered as the peer "+id.Name+", so this host appears to be a clone", fix)
	}
	return preflight.MachineIdentity(recorded(stateDir), machineID, stateDir, fix)
}

// Record stores the machine ID, provided that this host has the peer's address.
func Record(stateDir string, id peer.Identity, machineID string) error {
	if machineID == "" || machineID == recorded(stateDir) || LacksAddress(id) {
		return nil
	}
	return pki.WriteFile(File(stateDir), []byte(machineID+"\n"), 0o600)
}

func recorded(stateDir string) string {
	text, _ := os.ReadFile(File(stateDir)) // earlier releases recorded nothing
	return strings.TrimSpace(string(text))
}

// LacksAddress reports whether it is certain that no interface of this host has the peer's address.
func LacksAddress(id peer.Identity) bool {
	addresses, err := net.InterfaceAddrs()
	return err == nil && !slices.ContainsFunc(addresses, func(address net.Addr) bool {
		network, ok := address.(*net.IPNet)
		return ok && network.IP.Equal(net.ParseIP(id.Address))
	})
}
