package peer

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
)

const (
	// The detailed checks run every idleInterval, and in each round while a warning begins or ends. They take at most one
	// part in idleShare or in urgentShare of the time, because they read all Secrets.
	idleInterval        = 58 * time.Second
	idleShare           = 100
	urgentShare         = 5
	maxDetailedInterval = 3 * time.Minute
	peerTimeout         = 4 * time.Second
	operationsTimeout   = 2 * time.Second
)

// ownWarningsRoute gives the leader the warnings that only one peer's own status has, such as those of its certificates.
var ownWarningsRoute = hostapi.Define[hostapi.None, ownWarnings](hostapi.Spec{
	Method: "GET", Path: "/tripod/v1/notify/warnings", Listener: hostapi.PeerAPI, Caller: hostapi.Peers,
})

type ownWarnings struct {
	Warnings []health.Warning `json:"warnings"`
	Complete bool             `json:"complete"`
	// ServingFor is how long the peer has served without a loss of the quorum.
	ServingFor time.Duration `json:"servingFor"`
}

// ownWarnings runs the checks only to confirm a problem, or if they have never run. It does not wait for slow ones.
func (n *notifier) ownWarnings(ctx context.Context) (ownWarnings, error) {
	if own := n.lastOwnWarnings(); own.Complete && len(own.Warnings) == 0 {
		return own, nil
	}
	waiting, stopWaiting := context.WithTimeout(ctx, peerTimeout/2)
	go func() {
		defer stopWaiting()
		if _, complete := n.check(ctx, true); complete {
			n.checked.Store(true)
		}
	}()
	<-waiting.Done()
	return n.lastOwnWarnings(), nil
}

func (n *notifier) lastOwnWarnings() ownWarnings {
	now := time.Now()
	own := ownWarnings{Complete: n.checked.Load(), ServingFor: now.Sub(n.servingSinceOr(now))}
	own.Warnings = slices.DeleteFunc(health.Problems(n.Health.Active()), func(w health.Warning) bool {
		return w.Host != n.Identity.Name || w.Relayed || w.Code == health.NodeNotReady // The leader's own copies are newer.
	})
	return own
}

// askPeers returns the answers of the other peers by name. That of a silent peer is not Complete.
func (n *notifier) askPeers(ctx context.Context) map[string]ownWarnings {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	answers := map[string]ownWarnings{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, m := range n.Raft.Members() {
		if m.ID == n.Raft.ID() || len(m.APIURLs) == 0 {
			continue
		}
		asking.Go(func() {
			answer, err := hostapi.Call(ctx, hostapi.Endpoint{Client: n.Hosts.Peers, URL: m.APIURLs[0]}, ownWarningsRoute, hostapi.None{})
			if err != nil { // A peer of 0.2.0 lacks the route, and has nothing to add.
				answer = ownWarnings{Complete: errors.Is(err, hostapi.ErrUnsupported)}
			} else {
				n.addStartedPeer(m.Name)
			}
			mu.Lock()
			defer mu.Unlock()
			answers[m.Name] = answer
		})
	}
	asking.Wait()
	return answers
}

// observer collects the leader's observations.
type observer struct {
	*notifier
	// lastDetailed is when the detailed checks last began, and the other peers were asked.
	lastDetailed time.Time
	detailedTook time.Duration
	answers      map[string]ownWarnings
}

// detailedInterval returns the least time between the starts of two runs of the detailed checks.
func detailedInterval(took time.Duration, urgent bool) time.Duration {
	if urgent {
		return urgentShare * took
	}
	return min(max(idleInterval, idleShare*took), maxDetailedInterval)
}

func (o *observer) observe(ctx context.Context, urgent bool) notify.Observation {
	result := notify.Observation{Now: time.Now(), Site: o.site(), ServingSince: o.servingSinceOr(time.Now())}
	detailed := result.Now.Sub(o.lastDetailed) >= detailedInterval(o.detailedTook, urgent)
	var asking sync.WaitGroup
	if detailed {
		asking.Go(func() { o.answers = o.askPeers(ctx) })
	}
	result.Warnings, result.Complete = o.check(ctx, detailed)
	if detailed {
		o.lastDetailed, o.detailedTook = result.Now, time.Since(result.Now)
	}
	asking.Wait()
	hostOf := o.hostNames()
	result.ServingSince = earliestServing(result.ServingSince, o.lastDetailed, o.answers)
	for _, name := range o.startedPeerNames() {
		result.StartedPeers = append(result.StartedPeers, hostOf(name))
	}
	for name, answer := range o.answers {
		if result.Warnings = append(result.Warnings, answer.Warnings...); !answer.Complete {
			result.Unchecked = append(result.Unchecked, hostOf(name))
		}
	}
	for i, w := range result.Warnings {
		result.Warnings[i].Host = hostOf(w.Host)
	}
	for _, node := range o.API.CachedNodes() {
		if !kubenode.IsReady(node) {
			result.NotReady = append(result.NotReady, node.Name)
		}
	}
	result.Work, result.Silences = o.plannedWork(ctx, hostOf), o.silencesOrNone().OnHosts(hostOf)
	return result
}

// earliestServing keeps the restart of only this peer from counting as a cold start of the site.
func earliestServing(own, answered time.Time, answers map[string]ownWarnings) time.Time {
	for _, answer := range answers {
		if since := answered.Add(-answer.ServingFor); since.Before(own) {
			own = since
		}
	}
	return own
}

// hostNames returns a function that gives a peer the name of the node on its host. It keeps all other names.
func (o *observer) hostNames() func(string) string {
	peerAt, nodeOf := map[string]string{}, map[string]string{}
	for _, m := range o.Raft.Members() {
		if address, _, err := net.SplitHostPort(m.PeerAddr); err == nil {
			peerAt[address] = m.Name
		}
	}
	for _, node := range o.API.CachedNodes() {
		for _, a := range node.Status.Addresses {
			if name := peerAt[a.Address]; name != "" && a.Type == corev1.NodeInternalIP {
				nodeOf[name] = node.Name
			}
		}
	}
	return func(name string) string {
		if node, found := nodeOf[name]; found {
			return node
		}
		return name
	}
}

func (o *observer) plannedWork(ctx context.Context, hostOf func(string) string) notify.PlannedWork {
	work := o.readWork(ctx, hostOf)
	for _, node := range o.API.CachedNodes() {
		if machine.OffByOperator(node) {
			work.SwitchedOff[node.Name] = true
		}
	}
	return work
}

// readWork takes an operation that cannot be read for none, so that an error hides no warning.
func (n *notifier) readWork(ctx context.Context, hostOf func(string) string) notify.PlannedWork {
	ctx, cancel := context.WithTimeout(ctx, operationsTimeout)
	defer cancel()
	operations, err := n.Operations.List(ctx, operation.Upgrade, operation.MinorUpgrade, operation.Hardening, operation.NetworkChange,
		operation.Reconfigure, operation.Readdress, operation.PeerPower, operation.Poweroff, operation.StorageChange)
	if err != nil {
		n.Log.Debug("cannot read all operations for the notifications", "err", err)
	}
	return workOf(operations, hostOf)
}

// workOf ignores an operation that has stopped, or that only waits.
func workOf(operations []operation.Status, hostOf func(string) string) notify.PlannedWork {
	work := notify.PlannedWork{Restarting: map[string]bool{}, SwitchedOff: map[string]bool{}}
	for _, s := range operations {
		if s.State != operation.Running && s.Kind != operation.Poweroff {
			continue
		}
		work.Running = true
		for _, name := range s.Hosts {
			work.Restarting[hostOf(name)] = true
		}
		work.AnyHost = work.AnyHost || s.Kind == operation.Poweroff || s.Kind == operation.Readdress
		work.AnyPeer = work.AnyPeer || slices.Contains(peerRollouts, s.Kind)
	}
	return work
}

// peerRollouts restart the daemons of the peers in turn.
var peerRollouts = []operation.Kind{operation.MinorUpgrade, operation.Hardening, operation.NetworkChange, operation.Reconfigure}
