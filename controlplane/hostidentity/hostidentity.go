// Package hostidentity checks that a peer's state directory belongs to the host that it is on.
//
// Two hosts with one Raft ID could vote twice, so a clone of a peer must not start. A host counts as a clone if its
// machine ID or its firmware's UUID differs from the recorded one, or if the original has answered at the peer's address.
// A disk that was moved to a spare server looks the same, so the operator confirms that case by deleting the record.
package hostidentity

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// systemUUIDSources are the files with the firmware's UUID. Only root can read the first, so controld.service copies it.
var systemUUIDSources = []string{"/sys/class/dmi/id/product_uuid", "/run/controld-system-uuid"}

// File returns the path of the recorded machine ID. Without this file, any host is accepted.
func File(stateDir string) string { return filepath.Join(stateDir, "machine-id") }

// uuidFile is next to the certificates, so that every release's reset removes it.
func uuidFile(stateDir string) string { return filepath.Join(stateDir, "pki", "system-uuid") }

// Check fails if this host, whose machine ID is given, may be a clone of the peer.
func Check(stateDir string, id peer.Identity, machineID string) health.Result {
	fix := "on a clone, run `controld reset --yes`, which does not affect the original; if this host replaces " + id.Name +
		" and the original will never start again, delete " + File(stateDir) + " and run `systemctl restart controld`"
	recordedID, isRecorded := readLine(File(stateDir))
	recordedUUID, _ := readLine(uuidFile(stateDir))
	switch uuid := systemUUID(); {
	case recordedID == cloneMarker:
		return health.CheckMachineIdentity.Fail("another host has answered as the peer "+id.Name+", so this host appears to be a clone", fix)
	case isRecorded && recordedUUID != "" && uuid != "" && uuid != recordedUUID:
		return health.CheckMachineIdentity.Fail(stateDir+" was created on a machine with another system UUID, so this host appears to be a clone", fix)
	}
	return preflight.MachineIdentity(recordedID, machineID, stateDir, fix)
}

// Record stores the machine ID and the system UUID, provided that this host has the peer's address and passes Check.
func Record(stateDir string, id peer.Identity, machineID string) error {
	if LacksAddress(id) || Check(stateDir, id, machineID).Status == health.StatusFailed {
		return nil
	}
	recordedID, isRecorded := readLine(File(stateDir))
	recordedUUID, _ := readLine(uuidFile(stateDir))
	// The UUID comes first, because the other file would make a previous machine's UUID valid again.
	if uuid := systemUUID(); uuid != recordedUUID && (uuid != "" || !isRecorded) {
		if err := pki.WriteFile(uuidFile(stateDir), []byte(uuid+"\n"), 0o600); err != nil {
			return err
		}
	}
	if recordedID != "" {
		return nil
	}
	return pki.WriteFile(File(stateDir), []byte(machineID+"\n"), 0o600)
}

// systemUUID returns "" on a machine without DMI.
func systemUUID() string {
	for _, file := range systemUUIDSources {
		if uuid, ok := readLine(file); ok {
			return strings.ToLower(uuid)
		}
	}
	return ""
}

func readLine(file string) (line string, ok bool) {
	text, err := os.ReadFile(file)
	return strings.TrimSpace(string(text)), err == nil
}

// LacksAddress reports whether it is certain that no interface of this host has the peer's address.
func LacksAddress(id peer.Identity) bool {
	addresses, err := net.InterfaceAddrs()
	return err == nil && !slices.ContainsFunc(addresses, func(address net.Addr) bool {
		network, ok := address.(*net.IPNet)
		return ok && network.IP.Equal(net.ParseIP(id.Address))
	})
}
