package sections

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// state is what a site has. It has only the parts that the sections given to observe need.
type state struct {
	Facts
	networks networksapi.NetworksStatus
	security peer.SecurityStatus
	pools    map[string]PoolState
	dns      sitedns.Settings
	fencing  fencingapi.FencingRequest
	ceph     cephapi.Layout
}

// allSections makes observe read everything.
var allSections = Sections{Network: &Network{}, Security: &Security{}, AddressPools: map[string]AddressPool{}, DNS: &DNS{}, Fencing: &Fencing{}, Storage: &Storage{}}

// observe fails unless every answer arrives. FactsRoute goes first, because the other routes read this peer's replica.
func observe(ctx context.Context, admin hostapi.Target, of Sections) (s state, _ error) {
	if err := read(ctx, admin, FactsRoute, &s.Facts, "state")(); err != nil {
		return s, err
	}
	reads, ctx := errgroup.WithContext(ctx)
	if of.Network != nil || of.Security != nil { // The rollout of one refuses a change of the other.
		reads.Go(read(ctx, admin, networksapi.NetworksRoute, &s.networks, "networks"))
		reads.Go(read(ctx, admin, securityapi.SecurityRoute, &s.security, "security settings"))
	}
	if of.AddressPools != nil {
		reads.Go(read(ctx, admin, PoolsRoute, &s.pools, "address pools"))
	}
	if of.DNS != nil {
		reads.Go(read(ctx, admin, sitedns.SettingsRoute, &s.dns, "DNS settings"))
	}
	if of.Fencing != nil {
		reads.Go(read(ctx, admin, fencingapi.SettingsRoute, &s.fencing, "fencing settings"))
	}
	if of.Storage != nil {
		reads.Go(read(ctx, admin, cephapi.LayoutRoute, &s.ceph, "storage"))
	}
	err := reads.Wait()
	return s, err
}

func read[T any](ctx context.Context, admin hostapi.Target, route hostapi.Route[hostapi.None, T], into *T, what string) func() error {
	return func() (err error) {
		switch *into, err = hostapi.Call(ctx, admin, route, hostapi.None{}); {
		case errors.Is(err, hostapi.ErrUnsupported):
			return fmt.Errorf("read the site's %s: %w: finish the upgrade of this peer", what, err)
		case err != nil:
			return fmt.Errorf("read the site's %s: %w", what, err)
		}
		return nil
	}
}
