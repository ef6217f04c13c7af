package bootstrap

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/preflight"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// machineIdentity identifies the machine that a node's certificates belong to. A field is empty if it is unknown.
type machineIdentity struct {
	MachineID string `json:"machineID"`
	// SystemUUID is the firmware's UUID. It differs on a cloned virtual machine that kept its /etc/machine-id.
	SystemUUID string `json:"systemUUID,omitempty"`
}

func identityOf(host Host) machineIdentity {
	uuid, _ := os.ReadFile("/sys/class/dmi/id/product_uuid") // Not every machine has DMI.
	return machineIdentity{MachineID: host.MachineID(), SystemUUID: strings.ToLower(strings.TrimSpace(string(uuid)))}
}

func (m machineIdentity) contradicts(other machineIdentity) bool {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	return differ(m.MachineID, other.MachineID) || differ(m.SystemUUID, other.SystemUUID)
}

// identityFile is next to the certificates, so that it is copied with them, and so that every release's reset removes it.
func (p Paths) identityFile() string { return filepath.Join(p.Root, "pki", "machine.json") }

// recordedIdentity returns the zero value if the record is missing or damaged.
func (p Paths) recordedIdentity() (m machineIdentity) {
	if text, err := os.ReadFile(p.identityFile()); err != nil || json.Unmarshal(text, &m) != nil {
		return machineIdentity{}
	}
	return m
}

func (p Paths) saveIdentity(m machineIdentity) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return pki.WriteFile(p.identityFile(), append(text, '\n'), 0o600)
}

// AdoptIdentity records that the node's state belongs to this machine, unless a machine is recorded already.
func (p Paths) AdoptIdentity() error {
	if p.recordedIdentity() != (machineIdentity{}) {
		return nil
	}
	return p.saveIdentity(identityOf(machine{}))
}

// RefreshIdentity records this machine in place of another. Call it only after the node has reached the cluster from its
// own address, because a clone also has that address while it is being prepared without a network.
func (p Paths) RefreshIdentity() error { return p.refreshIdentity(identityOf(machine{})) }

func (p Paths) refreshIdentity(current machineIdentity) error {
	if !p.recordedIdentity().contradicts(current) {
		return nil
	}
	return p.saveIdentity(current)
}

func (p Paths) previousAddressesFile() string { return filepath.Join(p.Root, "pki", "addresses.json") }

// saveCertifiedAddresses lets CertifiedAddresses outlast the serving certificate.
func (p Paths) saveCertifiedAddresses() error {
	text, err := json.Marshal(p.CertifiedAddresses())
	if err != nil {
		return err
	}
	return pki.WriteFile(p.previousAddressesFile(), append(text, '\n'), 0o600)
}

// CertifiedAddresses returns the node IPs in the serving certificate, which are those that the node last registered. Without
// a certificate, it returns those of the certificate that a forced join removed, or nil.
func (p Paths) CertifiedAddresses() (addresses []netip.Addr) {
	pair, err := LoadPair(p.ServingCert())
	if err != nil {
		if text, err := os.ReadFile(p.previousAddressesFile()); err != nil || json.Unmarshal(text, &addresses) != nil {
			return nil
		}
		return addresses
	}
	for _, ip := range pair.Leaf.IPAddresses {
		if address, ok := netip.AddrFromSlice(ip); ok {
			addresses = append(addresses, address.Unmap())
		}
	}
	return addresses
}

// CheckIdentity is the preflight check for a cloned node. It fails if the state was created on another machine and this
// host lacks the node's address. With that address, the host was reinstalled or repaired, and the check only warns.
func (p Paths) CheckIdentity() health.Result { return p.checkIdentity(identityOf(machine{})) }

func (p Paths) checkIdentity(current machineIdentity) health.Result {
	recorded := p.recordedIdentity()
	if !recorded.contradicts(current) {
		return preflight.MachineIdentity(recorded.MachineID, current.MachineID, p.Root, "")
	}
	message := p.Root + " was created on a machine with another machine ID or system UUID"
	fix := fmt.Sprintf("on a clone, run `noded reset`, give the host its own name, and run `noded join`; "+
		"if this is the only host with this state, delete %s and run `systemctl restart noded`", p.identityFile())
	if slices.ContainsFunc(p.CertifiedAddresses(), hostHasAddress) {
		return health.CheckMachineIdentity.Warn(message+", but this host has the node's address, so noded records the new identity when it reaches the cluster", fix)
	}
	return health.CheckMachineIdentity.Fail(message+", so this host appears to be a clone and must not act as that node", fix)
}

// CloneError returns an error with the fix if CheckIdentity fails.
func (p Paths) CloneError() error { return health.Report{p.CheckIdentity()}.Err() }

func hostHasAddress(address netip.Addr) bool {
	all, _ := net.InterfaceAddrs() // On error, the address counts as another host's.
	return slices.ContainsFunc(all, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(address.AsSlice())
	})
}
