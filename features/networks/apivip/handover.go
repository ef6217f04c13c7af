package apivip

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/members"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/dataplane/announce"
	"github.com/tripod-cluster/tripod/features/networks/vip"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// linkRoute is where a peer tells the leader whether it can hold the virtual IP.
var linkRoute = hostapi.Define[hostapi.None, bool](hostapi.Spec{Path: "/tripod/v1/vip-link", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})

const vipLinkTimeout = time.Second

// canHold reports whether this process has the capabilities for the virtual IP, and the interface in its network has a link.
// It also returns false if there is no such interface, because network managers remove the addresses of an interface that
// loses its link.
func (v Address) canHold() bool {
	addr, err := netip.ParseAddr(v.IP)
	if err != nil || !vip.MayHold() {
		return false
	}
	link, err := announce.Interface(addr)
	return err == nil && announce.Running(link)
}

// Routes returns the route that the leader calls.
func (v Address) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(linkRoute, func(context.Context, hostapi.None) (bool, error) { return v.canHold(), nil }),
	}
}

// handoverTask returns the task that gives up the leadership when this peer cannot hold the virtual IP.
func (v Address) handoverTask(raft *raftfsm.Node, peerClient *http.Client, holding func() bool) feature.LeaderTask {
	handover := vip.Handover{
		HasLink: func() bool { return holding() && vip.MayHold() || v.canHold() }, // canHold is slower, because it lists all interfaces
		Candidates: func(ctx context.Context) []string {
			return vipCandidates(ctx, peerClient, raft.ID(), raft.Status(ctx).Peers)
		},
		Transfer: func(ctx context.Context, name string) error {
			ctx, cancel := context.WithTimeout(ctx, members.ChangeTimeout)
			defer cancel()
			for _, m := range raft.Members() {
				if m.Name == name {
					return raft.TransferLeadership(ctx, m.ID)
				}
			}
			return fmt.Errorf("peer %s is no longer a member", name)
		},
		Log: v.Log,
	}
	return feature.ReadyAtOnce("virtual-address-handover", func(ctx context.Context) error {
		handover.Run(ctx)
		return nil
	})
}

// vipCandidates returns the possible successors that report a link.
func vipCandidates(ctx context.Context, client *http.Client, self raftfsm.PeerID, peers []raftfsm.PeerStatus) []string {
	successors := readiness.Successors(ctx, client, self, peers)
	ctx, cancel := context.WithTimeout(ctx, vipLinkTimeout)
	defer cancel()
	linked := make([]bool, len(successors))
	var wg sync.WaitGroup
	for i, m := range successors {
		wg.Go(func() { linked[i] = peerHasVIPLink(ctx, client, m.APIURLs[0]) })
	}
	wg.Wait()
	var names []string
	for i, m := range successors {
		if linked[i] {
			names = append(names, m.Name)
		}
	}
	return names
}

// peerHasVIPLink asks a peer whether its interface for the virtual IP has a link. It returns false for a peer that does not
// serve the API, or runs a release without linkRoute.
func peerHasVIPLink(ctx context.Context, client *http.Client, url string) bool {
	linked, err := hostapi.Call(ctx, hostapi.Endpoint{Client: client, URL: url}, linkRoute, hostapi.None{})
	return err == nil && linked
}
