package notify

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	// QuorumSettleTime is longer than an election, and than the restart of a peer in a site with two.
	QuorumSettleTime = 38 * time.Second
	// quorumStartTime applies during a cold start and planned work, when hosts may still be booting.
	quorumStartTime = 15 * time.Minute
	// turnTime is how long a peer leaves to each peer before it. It is longer than a delivery to a slow mail server.
	turnTime = 80 * time.Second
)

// QuorumObservation is the view of a peer that knows no leader.
type QuorumObservation struct {
	Now, Since time.Time
	Site, Self string
	// Missing has the voters that do not answer. Earlier and Later have the others, whose IDs are lower and higher.
	Missing        []string
	Earlier, Later []ReportProgress
	// Expected is set if this peer has had no leader since its start, or if planned work needs the outage.
	Expected bool
	Silences Silences
	Channels []Channel
}

// ReportProgress says how far a peer has come with its report of a lost quorum.
type ReportProgress struct {
	Queued    bool      `json:"queued"`
	Delivered []Channel `json:"delivered"`
}

// QuorumReport is one peer's report of a lost quorum. It has its own outbox, because the store cannot be written then.
type QuorumReport struct {
	// Lost is the message about the present loss, if this peer has announced one, and Channels has where it goes.
	Lost     *Message  `json:"lost,omitempty"`
	Channels []Channel `json:"channels,omitempty"`
	// IsStandIn is set if a peer with a lower ID has queued its own message.
	IsStandIn bool   `json:"standIn,omitempty"`
	Outbox    Outbox `json:"outbox"`
}

// Progress returns what the other peers need to know of the report.
func (r *QuorumReport) Progress() ReportProgress {
	delivered := slices.DeleteFunc(slices.Clone(r.Channels), func(c Channel) bool {
		return slices.ContainsFunc(r.Outbox.Messages, func(q QueuedMessage) bool { return r.isUnsent(q, c) })
	})
	return ReportProgress{Queued: r.Lost != nil, Delivered: delivered}
}

// isUnsent reports whether q announces the present loss, and has reached nobody by that channel yet.
func (r *QuorumReport) isUnsent(q QueuedMessage, c Channel) bool {
	return r.Lost != nil && q.Kind == Began && q.Time.Equal(r.Lost.Time) && slices.Contains(q.Channels, c) && !q.isPartlyDelivered(c)
}

// withdraw gives up those of the channels that have not taken the message, so that they get no end either.
func (r *QuorumReport) withdraw(channels []Channel) {
	unsent := without(channels, r.Progress().Delivered)
	r.Outbox.remove(func(q QueuedMessage, c Channel) bool { return r.isUnsent(q, c) && slices.Contains(unsent, c) })
	if r.Channels = without(r.Channels, unsent); len(r.Channels) == 0 {
		r.Lost = nil
	}
}

// ObserveLoss announces a loss once on each channel. The peers that reach each other take turns in the order of their
// IDs, and each leaves out the channels on which another one has delivered.
func (r *QuorumReport) ObserveLoss(o QuorumObservation) {
	var delivered []Channel
	for _, other := range slices.Concat(o.Earlier, o.Later) {
		delivered = append(delivered, other.Delivered...)
	}
	r.withdraw(delivered)
	r.IsStandIn = slices.ContainsFunc(o.Earlier, func(other ReportProgress) bool { return other.Queued })
	channels, age := without(o.Channels, delivered), o.Now.Sub(o.Since)-time.Duration(len(o.Earlier))*turnTime
	if r.Lost != nil || len(channels) == 0 || age < QuorumSettleTime || o.Expected && age < quorumStartTime {
		return
	}
	w := health.Newf(health.QuorumLost, "", "peer %s knows no leader", o.Self)
	if len(o.Missing) > 0 {
		w.Message += ", and gets no answer from " + strings.Join(o.Missing, ", ")
	}
	w.Message += "; unless only this peer is cut off, nothing can be changed in the cluster, and no other warning is sent"
	if w.Since = o.Since.UTC().Truncate(time.Second); o.Silences.Cover(w, o.Now) {
		return
	}
	r.Lost, r.Channels = new(NewMessage(Began, o.Site, o.Now, []health.Warning{w})), channels
	r.Outbox.Add(*r.Lost, channels)
}

// ObserveLeader announces the end of the loss. A channel that has not taken the first message gets neither, if an earlier
// peer still has them queued, or if the other peers have kept their quorum, so that their leader has reported this host.
func (r *QuorumReport) ObserveLeader(now time.Time, self string, wasCutOff bool) {
	if wasCutOff || r.IsStandIn {
		r.withdraw(r.Channels)
	}
	if r.Lost == nil {
		return
	}
	var notes []string
	if wasCutOff {
		notes = append(notes, fmt.Sprintf("Only peer %s was cut off. The other peers have kept their quorum.", self))
	}
	r.Outbox.Add(NewMessage(Ended, r.Lost.Site, now, r.Lost.Warnings, notes...), r.Channels)
	r.Lost, r.Channels, r.IsStandIn = nil, nil, false
}
