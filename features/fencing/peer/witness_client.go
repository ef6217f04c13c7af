package peer

import (
	"context"
	"fmt"
	"net/netip"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// WitnessClient sends a peer's requests to witnesses.
type WitnessClient struct{ Target hostclient.TargetFunc }

// Ask implements Config.AskWitness.
func (c WitnessClient) Ask(ctx context.Context, witness fencing.WitnessRef, route fencing.WitnessRoute, lease fencing.LeaseRef) (fencing.WitnessStatus, error) {
	address, err := netip.ParseAddrPort(witness.Address)
	if err != nil {
		return fencing.WitnessStatus{}, fmt.Errorf("read the witness's address: %w", err)
	}
	host := hostclient.Host{Role: hostclient.RoleNode, Name: witness.Node, Address: address.Addr().String(), Port: int(address.Port())}
	return hostapi.Call(ctx, c.Target(host), route, lease)
}
