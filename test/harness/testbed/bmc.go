package testbed

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"testing"

	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/test/harness/bmcsim"
)

// Chassis returns the power controls of a node for StartRedfish or StartIPMI. A test may wrap or replace them.
func (h Host) Chassis(t testing.TB) bmcsim.Host {
	t.Helper()
	action := func(control func(context.Context, int) error) func() {
		return func() {
			if err := control(context.Background(), h.Number); err != nil {
				t.Error(err)
			}
		}
	}
	return bmcsim.Host{
		UUID: h.bed.Kubectl(t, "get", "node", h.Name(), "-o", "jsonpath={.status.nodeInfo.systemUUID}"),
		IsOn: h.IsOn, PowerOn: action(h.bed.Fleet.Start), PowerOff: action(h.bed.Fleet.Kill), Shutdown: action(h.bed.Fleet.Stop),
	}
}

// StartRedfish runs a Redfish BMC on the switch until the test ends, and returns the spec for ApplyMachine.
func (h Host) StartRedfish(t testing.TB, chassis bmcsim.Host) machine.Spec {
	t.Helper()
	return h.startBMC(t, func(address string) machine.Spec {
		return bmcsim.StartRedfish(t, address, chassis, bmcsim.AllQuirks).Spec()
	})
}

// StartIPMI is like StartRedfish, for IPMI.
func (h Host) StartIPMI(t testing.TB, chassis bmcsim.Host) machine.Spec {
	t.Helper()
	return h.startBMC(t, func(address string) machine.Spec { return bmcsim.StartIPMI(t, address, chassis).Spec() })
}

func (h Host) startBMC(t testing.TB, start func(address string) machine.Spec) (spec machine.Spec) {
	t.Helper()
	Must(t, h.bed.Fleet.Inside(h.bed.Fleet.Switch(), func() error {
		spec = start(net.JoinHostPort(h.bed.Cluster().Gateway(), "0"))
		return nil
	}))
	return spec
}

// ApplyMachine creates or updates the host's Machine, and the Secret with the password of the simulated BMCs.
func (h Host) ApplyMachine(t testing.TB, spec machine.Spec) {
	t.Helper()
	secret, err := json.Marshal(bmcsim.Secret())
	Must(t, err)
	encodedSpec, err := json.Marshal(spec)
	Must(t, err)
	h.bed.Apply(t, "", fmt.Sprintf(`%s {"apiVersion": "tripod.dev/v1", "kind": "Machine", "metadata": {"name": %q}, "spec": %s}`, secret, h.Name(), encodedSpec))
}
