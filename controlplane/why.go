package controlplane

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/tripod-cluster/tripod/controlplane/internal/peerhttp"
	"github.com/tripod-cluster/tripod/controlplane/peer"
)

// whyPath is where the leader answers `controld why` for the other peers.
const whyPath = "/tripod/v1/why"

// serveWhy answers `controld why` on the admin socket. A follower forwards the question to the leader, where the
// controllers and the scheduler run.
func (p *Peer) serveWhy(w http.ResponseWriter, r *http.Request) {
	if query := r.URL.Query(); isNodeKind(query.Get("kind")) {
		why, err := p.explainNode(r.Context(), query.Get("name"))
		peerhttp.Reply(w, why, err)
		return
	}
	leader, _ := p.node.Leader()
	for _, member := range p.node.Members() {
		if member.ID == leader && leader != p.node.ID() && len(member.APIURLs) > 0 {
			why, err := askLeaderWhy(r, p.hostClient().Peers, member.Name, member.APIURLs[0])
			peerhttp.Reply(w, why, err)
			return
		}
	}
	p.serveLocalWhy(w, r)
}

func (p *Peer) serveLocalWhy(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	why, err := p.leader.Explain(r.Context(), query.Get("kind"), query.Get("namespace"), query.Get("name"))
	peerhttp.Reply(w, why, err)
}

func askLeaderWhy(r *http.Request, client *http.Client, leaderName, leaderURL string) (why peer.Why, err error) {
	ctx, cancel := context.WithTimeout(r.Context(), 15*time.Second)
	defer cancel()
	err = peerhttp.Get(ctx, client, leaderURL+whyPath+"?"+r.URL.RawQuery, &why)
	if errors.Is(err, peerhttp.ErrNoAnswer) {
		err = fmt.Errorf("cannot ask the leader (%w): run this on %s", err, leaderName)
	}
	return why, err
}
