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
)

// QuorumObservation is the view of a peer that knows no leader.
type QuorumObservation struct {
	Now, Since time.Time
	Site, Self string
	// Missing has the voters that do not answer. IsFirst is set if this peer has the lowest ID among the others.
	Missing []string
	IsFirst bool
	// Expected is set if this peer has had no leader since its start, or if planned work needs the outage.
	Expected bool
	Silences Silences
	Channels []Channel
}

// QuorumReport is one peer's report of a lost quorum. It has its own outbox, because the store cannot be written then.
type QuorumReport struct {
	// Lost is the message about the present loss, if this peer has announced one.
	Lost   *Message `json:"lost,omitempty"`
	Outbox Outbox   `json:"outbox"`
}

// ObserveLoss announces a loss once. Of the peers that reach each other, only one does so.
func (r *QuorumReport) ObserveLoss(o QuorumObservation) {
	age := o.Now.Sub(o.Since)
	if r.Lost != nil || !o.IsFirst || len(o.Channels) == 0 || age < QuorumSettleTime || o.Expected && age < quorumStartTime {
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
	r.Lost = new(NewMessage(Began, o.Site, o.Now, []health.Warning{w}))
	r.Outbox.Add(*r.Lost, o.Channels)
}

// ObserveLeader announces the end of the loss. If the other peers have kept their quorum, their leader has reported this
// host, so a channel that has not taken the first message gets neither.
func (r *QuorumReport) ObserveLeader(now time.Time, self string, wasCutOff bool, channels []Channel) {
	if r.Lost == nil {
		return
	}
	var notes []string
	if wasCutOff {
		notes = append(notes, fmt.Sprintf("Only peer %s was cut off. The other peers have kept their quorum.", self))
		r.Outbox.remove(func(m QueuedMessage, c Channel) bool {
			isUnsent := m.Kind == Began && m.Time.Equal(r.Lost.Time) && !m.isPartlyDelivered(c)
			if isUnsent {
				channels = slices.DeleteFunc(slices.Clone(channels), func(other Channel) bool { return other == c })
			}
			return isUnsent
		})
	}
	r.Outbox.Add(NewMessage(Ended, r.Lost.Site, now, r.Lost.Warnings, notes...), channels)
	r.Lost = nil
}
