package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/features/notify/channel"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/records"
)

const (
	silencesKey    = "/tripod/notify/silences"
	silencesFormat = 1
)

type storedSilences struct {
	Format   int             `json:"format"`
	Silences notify.Silences `json:"silences"`
}

func (s storedSilences) checkFormat() error {
	if s.Format > silencesFormat {
		return fmt.Errorf("a later release has written %s: upgrade this peer", silencesKey)
	}
	return nil
}

func (n *notifier) silences() (notify.Silences, error) {
	var stored storedSilences
	if _, err := n.Records.Get(silencesKey, &stored); err != nil {
		return nil, err
	}
	return stored.Silences.Active(time.Now()), stored.checkFormat()
}

// silencesOrNone lets no error hide a warning. `controld notify` shows the error.
func (n *notifier) silencesOrNone() notify.Silences {
	silences, err := n.silences()
	if err != nil {
		return nil
	}
	return silences
}

func (n *notifier) editSilences(ctx context.Context, edit func(notify.Silences) (notify.Silences, error)) error {
	return records.Update(ctx, n.Records, silencesKey, func(stored *storedSilences) (bool, error) {
		if err := stored.checkFormat(); err != nil {
			return false, err
		}
		edited, err := edit(stored.Silences)
		if err != nil {
			return false, hostapi.WithStatus(http.StatusBadRequest, err)
		}
		*stored = storedSilences{Format: silencesFormat, Silences: edited}
		return true, nil
	})
}

// knownHosts returns the names of the peers, the nodes and the hosts of the current warnings. It reports whether it has all nodes.
func (n *notifier) knownHosts() (hosts []string, complete bool) {
	for _, m := range n.Raft.Members() {
		hosts = append(hosts, m.Name)
	}
	nodes, complete := n.SyncedNodes()
	for _, node := range nodes {
		hosts = append(hosts, node.Name)
	}
	for _, w := range n.Health.Active() {
		hosts = append(hosts, w.Host)
	}
	return hosts, complete
}

func (n *notifier) silence(ctx context.Context, request notify.SilenceRequest) (added notify.Silence, _ error) {
	hosts, complete := n.knownHosts()
	if !complete && request.Host != "" && !slices.Contains(hosts, request.Host) {
		return added, hostapi.WithStatus(http.StatusServiceUnavailable, errors.New("this peer has not loaded the nodes yet: try again shortly"))
	}
	err := n.editSilences(ctx, func(silences notify.Silences) (notify.Silences, error) {
		silences, err := silences.Add(request, hosts, time.Now())
		if err != nil {
			return nil, err
		}
		added = silences[len(silences)-1]
		return silences, nil
	})
	return added, err
}

func (n *notifier) unsilence(ctx context.Context, selector notify.Selector) error {
	return n.editSilences(ctx, func(silences notify.Silences) (notify.Silences, error) {
		rest, found := silences.Remove(selector, time.Now())
		if !found {
			return nil, errors.New("no silence has exactly this code, host and subject: `controld notify` lists the silences")
		}
		return rest, nil
	})
}

func (n *notifier) status(context.Context) (notify.Status, error) {
	state, _, err := n.readState()
	if err != nil {
		return notify.Status{}, err
	}
	silences, err := n.silences()
	if err != nil {
		return notify.Status{}, err
	}
	status := notify.Status{Channels: []notify.ChannelStatus{}, Undelivered: []notify.QueuedMessage{}, Silences: silences}
	n.quorum.read(func(f *quorumFile) {
		status.Undelivered = append(append(status.Undelivered, state.Outbox.Messages...), f.Outbox.Messages...)
		for _, c := range n.channels() {
			failure, failing := state.Outbox.Failures[c]
			if !failing {
				failure = f.Outbox.Failures[c]
			}
			status.Channels = append(status.Channels, notify.ChannelStatus{Channel: c, Waiting: state.Outbox.Waiting(c) + f.Outbox.Waiting(c), Failure: failure})
		}
	})
	slices.SortStableFunc(status.Undelivered, func(a, b notify.QueuedMessage) int { return a.Time.Compare(b.Time) })
	return status, nil
}

func (n *notifier) test(ctx context.Context) ([]notify.TestResult, error) {
	channels := n.channels()
	if n.Identity.Alone {
		return nil, hostapi.WithStatus(http.StatusConflict, errors.New("a restore drill sends no notifications"))
	}
	if len(channels) == 0 {
		return nil, hostapi.WithStatus(http.StatusConflict, errors.New("the site has no channel: set notifyMail, notifyWebhook or notifySyslog "+peer.HowToSet))
	}
	message := notify.NewMessage(notify.Test, n.site(), time.Now(), nil, "`controld notify test` on "+n.Identity.Name+" has sent this message.")
	message.ID = rand.Text()
	results := make([]notify.TestResult, len(channels))
	var sending sync.WaitGroup
	for i, c := range channels {
		sending.Go(func() {
			results[i].Channel = c
			if err := n.send(ctx, notify.Delivery{Message: message, Channel: c, To: n.recipients()}); err != nil {
				results[i].Error, results[i].NextStep = err.Error(), channel.NextStep(c, err)
			}
		})
	}
	sending.Wait()
	return results, nil
}
