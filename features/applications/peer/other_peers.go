package peer

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/raftfsm"
)

// brokenRoute tells another peer which entries of this peer's applications directory cannot be used, and why.
var brokenRoute = hostapi.Define[hostapi.None, map[string]string](hostapi.Spec{
	Path: "/tripod/v1/broken-applications", Listener: hostapi.PeerAPI, Caller: hostapi.Peers,
})

const otherPeersTimeout = 2 * time.Second

func (m *Manager) serveBroken(context.Context) (map[string]string, error) {
	watcher, err := m.manifestWatcher()
	if err != nil {
		return nil, err
	}
	return watcher.Broken(), nil
}

// StatusOnAllPeers is like Status, but includes what is broken on the other peers, except those for which skip returns true.
// unanswered has the error of each peer that could not be asked.
func (m *Manager) StatusOnAllPeers(ctx context.Context, skip func(peer string) bool) (all []applications.Status, unanswered map[string]error, err error) {
	if all, err = m.Status(ctx); err != nil {
		return nil, nil, err
	}
	others := slices.DeleteFunc(m.Raft.Members(), func(member raftfsm.Member) bool {
		return member.ID == m.Raft.ID() || len(member.APIURLs) == 0 || skip(member.Name)
	})
	all, unanswered = addBrokenOnPeers(ctx, m.Hosts.Peers, others, all)
	return all, unanswered, nil
}

func addBrokenOnPeers(
	ctx context.Context, client *http.Client, others []raftfsm.Member, all []applications.Status,
) (_ []applications.Status, unanswered map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, otherPeersTimeout)
	defer cancel()
	type answer struct {
		broken map[string]string
		err    error
	}
	unanswered = map[string]error{}
	for i, a := range health.Map(others, func(member raftfsm.Member) (a answer) {
		a.broken, a.err = hostapi.Call(ctx, hostapi.Endpoint{Client: client, URL: member.APIURLs[0]}, brokenRoute, hostapi.None{})
		return a
	}) {
		if a.err != nil && !errors.Is(a.err, hostapi.ErrUnsupported) { // A peer of 0.2.0 lacks the route.
			unanswered[others[i].Name] = a.err
		}
		all = applications.WithBroken(all, others[i].Name, a.broken)
	}
	return all, unanswered
}

func (m *Manager) serveAllPeers(ctx context.Context) (applications.AllPeersStatus, error) {
	all, unanswered, err := m.StatusOnAllPeers(ctx, func(string) bool { return false })
	if err != nil {
		return applications.AllPeersStatus{}, err
	}
	status := applications.AllPeersStatus{Applications: all, Unanswered: map[string]string{}}
	for name, err := range unanswered {
		status.Unanswered[name] = err.Error()
	}
	return status, nil
}
