package controlplane

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/announce"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/controlplane/vip"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// vipLinkPath is where a peer tells the leader whether its interface for the virtual IP has a link.
const vipLinkPath = "/tripod/v1/vip-link"

const (
	vipLinkTimeout = time.Second
	// vipMinDiskFree is twice the free space below which a leader gives up the leadership (raftfsm.Config.MinFreeBytes).
	vipMinDiskFree = 192 << 20
)

// hasVIPLink is also false without an interface in the virtual IP's network: network managers remove the addresses of an
// interface that loses its link.
func (p *Peer) hasVIPLink() bool {
	addr, err := parseAddr(p.id.Cluster.VIP)
	if err != nil {
		return false
	}
	link, err := announce.Interface(addr)
	return err == nil && announce.Running(link)
}

func (p *Peer) serveVIPLink(w http.ResponseWriter, _ *http.Request) { answer(w, p.hasVIPLink(), nil) }

// vipHandover returns the task that gives up the leadership when holder, the task that holds the virtual IP, has no link.
func (p *Peer) vipHandover(holder *duty) *duty {
	handover := vip.Handover{
		HasLink: func() bool { return holder.status().Healthy || p.hasVIPLink() }, // the second lists all interfaces
		Candidates: func(ctx context.Context) []string {
			return vipCandidates(ctx, p.toPeers, p.node.ID(), p.node.Status(ctx).Peers)
		},
		Transfer: func(ctx context.Context, name string) error {
			ctx, cancel := context.WithTimeout(ctx, memberTimeout)
			defer cancel()
			for _, m := range p.node.Members() {
				if m.Name == name {
					return p.node.TransferLeadership(ctx, m.ID)
				}
			}
			return fmt.Errorf("peer %s is no longer a member", name)
		},
		Log: p.log,
	}
	return &duty{name: "virtual-address-handover", run: atOnce(func(ctx context.Context) error {
		handover.Run(ctx)
		return nil
	})}
}

// vipCandidates returns the other voters that report a link. It skips a peer whose disk is nearly full, which would hand the
// leadership back.
func vipCandidates(ctx context.Context, client *http.Client, self raftfsm.PeerID, peers []raftfsm.PeerStatus) []string {
	ctx, cancel := context.WithTimeout(ctx, vipLinkTimeout)
	defer cancel()
	linked := make([]bool, len(peers))
	var wg sync.WaitGroup
	for i, s := range peers {
		if s.Member.ID != self && s.Member.Voter && s.Reachable && s.DiskFree >= vipMinDiskFree && len(s.Member.APIURLs) > 0 {
			wg.Go(func() { linked[i] = askVIPLink(ctx, client, s.Member.APIURLs[0]) })
		}
	}
	wg.Wait()
	var names []string
	for i, s := range peers {
		if linked[i] {
			names = append(names, s.Member.Name)
		}
	}
	return names
}

// askVIPLink is false for a peer that does not serve the API, or runs a release without vipLinkPath.
func askVIPLink(ctx context.Context, client *http.Client, url string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+vipLinkPath, nil)
	if err != nil {
		return false
	}
	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	defer func() { _ = resp.Body.Close() }()
	var linked bool
	return peer.DecodeAnswer(resp, &linked) == nil && linked
}
