package operations_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/autoscaling"
	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	cephpeer "github.com/tripod-cluster/tripod/features/ceph/peer"
	"github.com/tripod-cluster/tripod/features/fencing/fencingapi"
	"github.com/tripod-cluster/tripod/features/networks/networksapi"
	"github.com/tripod-cluster/tripod/features/power/powerapi"
	"github.com/tripod-cluster/tripod/features/readdress/readdressapi"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/features/upgrade"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

type starter func(context.Context, *testPeer) error

var errWaits = errors.New("the operation waits")

func call[Request, Response any](route hostapi.Route[Request, Response], request Request) starter {
	return func(ctx context.Context, p *testPeer) error {
		_, err := hostapi.Call(ctx, p, route, request)
		return err
	}
}

// beginRun skips the leader's work, which needs a destination. The leader itself refuses a second run of the same kind.
func beginRun(kind operation.Kind) starter {
	return func(ctx context.Context, p *testPeer) error {
		_, err := p.backups.Begin(ctx, kind, "run", false)
		return err
	}
}

var moveWorker = []string{"192.0.2.2=192.0.2.20"}

// starters has the entry point of every kind of operation.
var starters = map[operation.Kind]starter{
	operation.MinorUpgrade:  call(upgrade.FinishRoute, hostapi.None{}),
	operation.Hardening:     call(securityapi.HardenRoute, securityapi.HardenRequest{}),
	operation.NetworkChange: call(networksapi.AddFamilyRoute, networksapi.FamilyRequest{Family: networks.IPv6}),
	operation.Readdress:     call(readdressapi.ReaddressRoute, readdressapi.ReaddressRequest{Mapping: moveWorker}),
	operation.PeerPower:     call(powerapi.RequestPowerRoute, powerapi.PowerRequest{Node: "c", Action: "off"}),
	operation.CARotation:    call(securityapi.RotateCAsRoute, securityapi.RotationQuery{}),
	operation.Poweroff:      call(powerapi.PoweroffRoute, powerapi.PoweroffRequest{Deadline: 10 * time.Minute}),
	operation.Reconfigure:   call(siteconfig.ChangeRoute, siteconfig.Settings{"maxRequestsInFlight": {Value: []byte("100")}}),
	operation.Backup:        beginRun(operation.Backup),
	operation.BackupVerify:  beginRun(operation.BackupVerify),
	// A restore needs a destination too, so this only asks for its admission.
	operation.VolumeRestore: func(ctx context.Context, p *testPeer) error {
		return p.registry.Check(ctx, operation.VolumeRestore)
	},
	// A replacement needs a lost host.
	operation.HostReplacement: func(ctx context.Context, p *testPeer) error {
		return p.registry.Check(ctx, operation.HostReplacement)
	},
	// The preflight check needs Ceph, so this begins with the admission.
	operation.StorageChange: func(ctx context.Context, p *testPeer) error {
		_, err := p.storage.Begin(ctx, cephpeer.Change{Request: cephpeer.ChangeRequest{RemoveDisk: &cephapi.RemoveDiskRequest{ID: 1}}})
		return err
	},
	operation.Upgrade: func(ctx context.Context, p *testPeer) error {
		if _, err := p.upgrades.Begin(ctx, upgrade.Request{System: true}); err != nil {
			return err
		}
		progress, err := p.upgrades.Progress("")
		if len(progress.Waits) > 0 {
			return errWaits
		}
		return err
	},
	operation.EnableFencing: func(ctx context.Context, p *testPeer) error {
		return p.fencing.Configure(ctx, fencingapi.FencingRequest{Enabled: true})
	},
	operation.KeyRotation: func(ctx context.Context, p *testPeer) error {
		_, err := p.keys.Rotate(ctx)
		return err
	},
	// The autoscaler is internal to the controllers, so this writes its record. Its own tests show that it obeys a suspension.
	operation.ScaleDown: func(ctx context.Context, p *testPeer) error {
		if p.registry.Suspended(ctx, operation.ScaleDown) {
			return errWaits
		}
		p.nodes[1].Annotations = map[string]string{autoscaling.StateAnnotation: `{"format":1,"phase":"Draining"}`}
		return nil
	},
}

func forEachPair(t *testing.T, selected func(first, second operation.Rule) bool, test func(t *testing.T, first, second operation.Rule)) {
	for _, first := range operation.Table {
		for _, second := range operation.Table {
			if starters[second.Kind] == nil {
				t.Fatalf("%s has no entry in starters", second.Kind)
			}
			if selected(first, second) {
				t.Run(fmt.Sprintf("%s then %s", first.Kind, second.Kind), func(t *testing.T) { test(t, first, second) })
			}
		}
	}
}

func refuses(first, second operation.Rule) bool {
	return slices.Contains(second.RefusedBy(), first.Kind)
}

func wantRefusal(t *testing.T, err error, by operation.Rule) {
	t.Helper()
	if text := fmt.Sprint(err); !strings.Contains(text, by.Title+" is under way") || !strings.Contains(text, by.Details) {
		t.Errorf("got %v, want a refusal that names %s and `%s`", err, by.Title, by.Details)
	}
}

func (p *testPeer) wantListed(t *testing.T, kind operation.Kind, want bool) {
	t.Helper()
	got, err := p.registry.List(t.Context(), kind)
	must(t, err)
	if p.registry.Sources[kind] != nil && (len(got) == 1 && got[0].Kind == kind && got[0].Progress != "") != want {
		t.Errorf("got the operations %v, want %s listed: %t", got, kind, want)
	}
}

func TestPairs_SecondOperationFollowsTheTable(t *testing.T) {
	forEachPair(t, func(_, _ operation.Rule) bool { return true }, func(t *testing.T, first, second operation.Rule) {
		c := newCluster(t)
		a, b := c.peers[0], c.peers[1]
		if first.Kind == operation.Poweroff { // Only the running power-off would tell the other peers.
			b = a
		}
		b.wantListed(t, first.Kind, false)
		must(t, starters[first.Kind](t.Context(), a))
		b.wantListed(t, first.Kind, true)
		switch err := starters[second.Kind](t.Context(), b); {
		case first.Kind == operation.Upgrade && second.Kind == operation.Upgrade: // All other requests are idempotent.
			if !strings.Contains(fmt.Sprint(err), "another upgrade is under way") {
				t.Errorf("got %v, want a refusal", err)
			}
		case refuses(first, second):
			wantRefusal(t, err, first)
			b.wantListed(t, second.Kind, false)
		case slices.Contains(second.WaitsFor, first.Kind):
			if !errors.Is(err, errWaits) {
				t.Errorf("got %v, want the operation to wait", err)
			}
		default:
			must(t, err)
			b.wantListed(t, second.Kind, true)
		}
	})
}

func TestPairs_OnlyOneOfTwoSimultaneousOperationsStarts(t *testing.T) {
	exclusive := func(first, second operation.Rule) bool { return refuses(first, second) && refuses(second, first) }
	forEachPair(t, exclusive, func(t *testing.T, first, second operation.Rule) {
		synctest.Test(t, func(t *testing.T) {
			c, rules := newCluster(t), []operation.Rule{first, second}
			var errs [2]error
			var starting sync.WaitGroup
			for i, rule := range rules {
				// Each peer acts on an outdated answer, so both would start without the admission lock.
				sources, other := c.peers[i].registry.Sources, rules[1-i].Kind
				source := sources[other]
				sources[other] = func(ctx context.Context) ([]operation.Status, error) {
					defer time.Sleep(time.Second)
					return source(ctx)
				}
				starting.Go(func() { errs[i] = starters[rule.Kind](t.Context(), c.peers[i]) })
			}
			starting.Wait()
			winner := slices.Index(errs[:], nil)
			if winner < 0 {
				t.Fatalf("got %v, want one operation to start", errs)
			}
			wantRefusal(t, errs[1-winner], rules[winner])
		})
	})
}

func TestDryRun_ReportsTheConflict(t *testing.T) {
	p, other := newCluster(t).peers[0], operation.NetworkChange.Rule()
	must(t, starters[other.Kind](t.Context(), p))
	result, err := hostapi.Call(t.Context(), p, securityapi.HardenRoute, securityapi.HardenRequest{DryRun: true})
	must(t, err)
	wantRefusal(t, errors.New(strings.Join(result.Blockers, "\n")), other)
	_, err = hostapi.Call(t.Context(), p, readdressapi.ReaddressRoute, readdressapi.ReaddressRequest{Mapping: moveWorker, DryRun: true})
	wantRefusal(t, err, other)
	_, err = p.upgrades.Begin(t.Context(), upgrade.Request{System: true, Check: true})
	wantRefusal(t, err, other)
}

func TestPower_RemediesAndWorkersAreNotRefused(t *testing.T) {
	p := newCluster(t).peers[0]
	must(t, starters[operation.Hardening](t.Context(), p))
	p.down = "c"
	for _, request := range []powerapi.PowerRequest{{Node: "c", Action: "on"}, {Node: "c", Action: "cycle"}, {Node: "worker", Action: "off"}} {
		must(t, call(powerapi.RequestPowerRoute, request)(t.Context(), p))
	}
}

// applyNetworkChange starts a network change, and runs it until the peer restarts. It needs a synctest bubble.
func (p *testPeer) applyNetworkChange(t *testing.T) {
	t.Helper()
	must(t, starters[operation.NetworkChange](t.Context(), p))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- p.networks.Run(ctx, func() error { return nil }) }()
	synctest.Wait()
	must(t, p.networks.Rotator.Settle(ctx, false))
	if err := <-result; !errors.Is(err, feature.ErrRestart) {
		t.Fatalf("got %v, want a restart", err)
	}
}

func TestNetworkChange_KeepsTheResultOfAnAddressChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newCluster(t).peers[0]
		moved := p.networks.Identity
		moved.Cluster.VIP = "192.0.2.100"
		must(t, peer.WriteIdentity(p.networks.StateDir, moved))
		p.applyNetworkChange(t)
		got, err := peer.ReadIdentity(p.networks.StateDir)
		must(t, err)
		if got.Cluster.VIP != moved.Cluster.VIP || got.Cluster == moved.Cluster {
			t.Errorf("got %+v, want the new virtual IP and the new networks", got.Cluster)
		}
	})
}

func TestUnreadableState_KeepsTheLockAndAdmitsAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		a, b := c.peers[0], c.peers[1]
		must(t, peer.WriteIdentity(a.networks.StateDir, a.networks.Identity))
		a.applyNetworkChange(t)
		must(t, c.records.Write(t.Context(), map[string]any{seal.Key: "damaged", "/tripod/readdress": map[string]int{"version": 99}}))
		err := b.registry.Lock(t.Context(), operations.Disruption{Kind: operation.PeerPower, Peer: "c", Step: "c"})
		if !strings.Contains(fmt.Sprint(err), "has finished with peer a") {
			t.Errorf("got %v, want peer c to wait for peer a", err)
		}
		must(t, starters[operation.Upgrade](t.Context(), b))
	})
}
