// Package peer sends the site's notifications. The leader observes the warnings, and keeps what it has announced and
// what it has yet to deliver in the store. Every peer watches the quorum, and keeps its own report of that in a file.
package peer

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/features/notify/channel"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// Check runs a peer's basic health checks, and optionally the detailed ones. It reports whether all have run.
type Check func(ctx context.Context, detailed bool) (warnings []health.Warning, complete bool)

type notifier struct {
	*feature.Peer
	check  Check
	quorum *mailbox[quorumFile]
	// checked is set once all checks have run for the leader.
	checked atomic.Bool

	mu sync.Mutex
	// servingSince is when this peer began to serve after its start or a loss of the quorum. It is zero until then.
	servingSince time.Time
	// startedPeers has the names of the peers that have led or answered since then.
	startedPeers []string
}

// Feature sends the notifications, and serves `controld notify`.
func Feature(p *feature.Peer, check Check) feature.Feature {
	n := &notifier{Peer: p, check: check}
	n.quorum = &mailbox[quorumFile]{outbox: func(f *quorumFile) *notify.Outbox { return &f.Outbox }, save: n.saveQuorumFile}
	leader := feature.ReadyAtOnce("notifications", n.lead)
	leader.Unused = func() bool { return len(n.channels()) == 0 }
	return feature.Feature{
		Tasks:       []feature.Task{{Name: "quorum notifications", Run: n.watchQuorum, Scope: feature.NotInDrill}},
		LeaderTasks: []feature.LeaderTask{leader},
		Routes: []hostapi.Handler{
			hostapi.Handle(notify.StatusRoute, hostapi.NoRequest(n.status)),
			hostapi.Handle(notify.TestRoute, hostapi.NoRequest(n.test)),
			hostapi.Handle(notify.SilenceRoute, n.silence),
			hostapi.Handle(notify.UnsilenceRoute, hostapi.NoResponse(n.unsilence)),
			hostapi.Handle(ownWarningsRoute, hostapi.NoRequest(n.ownWarnings)),
			hostapi.Handle(progressRoute, hostapi.NoRequest(n.progress)),
		},
		Warnings:     n.warnings,
		HostWarnings: n.hostWarnings,
	}
}

func (n *notifier) settings() peer.SiteConfig {
	config, _ := n.CurrentConfig()
	return config.SiteConfig
}

func (n *notifier) channels() []notify.Channel { return channel.Configured(n.settings()) }

func (n *notifier) recipients() []string { return n.settings().NotifyMail.To }

func (n *notifier) send(ctx context.Context, d notify.Delivery) error {
	return channel.Send(ctx, n.settings(), n.Identity.Name, d)
}

// site names the site by its virtual IP, or else by the lowest name of a peer.
func (n *notifier) site() string {
	name := n.Identity.Name
	for _, m := range n.Raft.Members() {
		name = min(name, cmp.Or(m.Name, name))
	}
	return cmp.Or(n.Identity.Cluster.VIP, name)
}

func (n *notifier) warnings() []health.Warning {
	channels := n.channels()
	if n.Identity.Alone {
		return nil
	}
	if len(channels) == 0 {
		return health.FromMessages(health.NotificationsOff, "", "no notification channel is configured: see `controld notify --help`")
	}
	state, _, err := n.readState()
	if err != nil {
		return health.FromMessages(health.NotificationsFailing, "", err.Error())
	}
	return state.Outbox.Warnings("", channels, time.Now())
}

func (n *notifier) hostWarnings() (warnings []health.Warning) {
	n.quorum.read(func(f *quorumFile) { warnings = f.Outbox.Warnings(n.Identity.Name, n.channels(), time.Now()) })
	return warnings
}
