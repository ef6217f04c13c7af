package peer

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
)

func TestMonitor_MinorityPeerYieldsAndAllReportIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startedSite(t, 1, true)
		monitor := func(p *sitePeer) (codes []health.Code) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*settleTime)
			defer cancel()
			p.Monitor(ctx)
			for _, w := range p.State.Warnings() {
				codes = append(codes, w.Code)
			}
			return codes
		}
		for _, p := range s.peers {
			want, inMinority := []health.Code{health.PeerAddressesDiffer}, p.subnet == newNet
			if !inMinority {
				want = append(want, health.ReaddressPlanned)
			}
			if got := monitor(p); !slices.Equal(got, want) {
				t.Errorf("%s: got the warnings %v, want %v", p.address(), got, want)
			}
			if (p.successor != 0) != inMinority {
				t.Errorf("%s: got the successor %v, want only the moved peer to yield", p.address(), p.successor)
			}
		}
		must(t, s.peers[0].cancel())
		s.move(oldNet, s.peers...)
		if got := monitor(s.peers[0]); len(got) > 0 {
			t.Errorf("got the warnings %v after the return, want none", got)
		}
	})
}

func TestRestore_FollowersAdoptTheVirtualIP(t *testing.T) {
	for _, vip := range []string{"192.0.2.9", "192.0.2.10", ""} {
		s := newSite(t)
		restored, id := s.peers[0], s.peers[0].State.identity
		id.Cluster.VIP = vip
		must(t, peer.WriteIdentity(restored.dir, id))
		must(t, MarkRestored(restored.dir, testCluster))
		restored.start()
		s.move(newNet, s.peers[2])
		// The last peer returns while the restored one is unreachable.
		restored.subnet = newNet
		s.move(oldNet, s.peers[2])
		for _, p := range s.peers[1:] {
			if got := p.State.identity.Cluster.VIP; got != vip || !strings.Contains(p.file("kubeconfig"), cmp.Or(vip, p.address())+":") || (p.starts == 1) != (vip == "192.0.2.10") {
				t.Errorf("%s: got the virtual IP %q and %q after %d starts, want %q, with a restart only for a change", p.address(), got, p.file("kubeconfig"), p.starts, vip)
			}
		}
	}
}

func TestRestore_FollowersWithoutAVirtualIPAdoptOne(t *testing.T) {
	s := newSite(t)
	for _, p := range s.peers[1:] {
		id := p.State.identity
		id.Cluster.VIP = ""
		must(t, peer.WriteIdentity(p.dir, id))
		p.start()
	}
	restored := s.peers[0]
	must(t, MarkRestored(restored.dir, testCluster))
	restored.start()
	s.move(oldNet, s.peers...)
	for _, p := range s.peers[1:] {
		if got, want := p.State.identity.Cluster.VIP, restored.State.identity.Cluster.VIP; got != want {
			t.Errorf("%s: got the virtual IP %q, want %q", p.address(), got, want)
		}
	}
}
