package notify

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/health"
)

const (
	maxQueuedMessages = 200
	maxQueuedBytes    = 256 << 10
	// failureTolerance lets a server restart without a warning.
	failureTolerance = 10 * time.Minute
)

// ErrRejected means that a server objects to the content of one message, and may take others.
var ErrRejected = errors.New("the server rejects the message")

// PartialDeliveryError means that a mail has gone to all recipients except the refused ones.
type PartialDeliveryError struct {
	Refused []string
	Err     error
}

func (e *PartialDeliveryError) Error() string {
	return fmt.Sprintf("the mail went to all but %s: %v", strings.Join(e.Refused, ", "), e.Err)
}

// QueuedMessage is a message with the channels that have not taken it yet.
type QueuedMessage struct {
	Message
	Channels []Channel `json:"channels"`
}

// Failure describes a channel's trouble since its last delivery.
type Failure struct {
	FailingSince time.Time `json:"failingSince,omitzero"`
	Error        string    `json:"error,omitempty"`
	// Dropped counts the messages that were removed from a full outbox, or because the server kept rejecting them.
	Dropped int `json:"dropped,omitempty"`
	// Refused has the recipients that did not get the last mail, which the others got.
	Refused []string `json:"refused,omitempty"`
}

// Outbox is a bounded queue of messages. Each channel takes them in order, at its own pace.
type Outbox struct {
	Messages []QueuedMessage     `json:"messages,omitempty"`
	Failures map[Channel]Failure `json:"failures,omitempty"`
}

// Add gives m an ID and queues it. If the outbox is then too large, it drops the oldest messages.
func (o *Outbox) Add(m Message, channels []Channel) {
	if len(channels) == 0 {
		return
	}
	m.ID = rand.Text()
	o.Messages = append(o.Messages, QueuedMessage{Message: m, Channels: slices.Clone(channels)})
	size := 0
	for _, queued := range o.Messages {
		size += queued.size()
	}
	for len(o.Messages) > maxQueuedMessages || size > maxQueuedBytes && len(o.Messages) > 1 {
		for _, channel := range o.Messages[0].Channels {
			o.editFailure(channel, func(f *Failure) { f.Dropped++ })
		}
		size -= o.Messages[0].size()
		o.Messages = o.Messages[1:]
	}
}

// size estimates the stored size in bytes.
func (m Message) size() (size int) {
	for _, w := range m.Warnings {
		size += warningSize(w)
	}
	return size
}

func warningSize(w health.Warning) int {
	const overhead = 160
	return overhead + len(w.Host) + len(w.Subject) + len(w.Message) + len(w.NextStep)
}

func (o *Outbox) editFailure(channel Channel, edit func(*Failure)) {
	if o.Failures == nil {
		o.Failures = map[Channel]Failure{}
	}
	failure := o.Failures[channel]
	edit(&failure)
	o.Failures[channel] = failure
}

// Next returns the oldest message that waits for a channel. It says so if earlier ones were dropped.
func (o *Outbox) Next(channel Channel) (Message, bool) {
	for _, queued := range o.Messages {
		if !slices.Contains(queued.Channels, channel) {
			continue
		}
		if dropped := o.Failures[channel].Dropped; dropped > 0 {
			queued.Notes = append(slices.Clone(queued.Notes), fmt.Sprintf("Earlier messages were dropped, because too many were waiting or the server rejected them: %d.", dropped))
		}
		return queued.Message, true
	}
	return Message{}, false
}

// Delivered records that a channel has taken a message.
func (o *Outbox) Delivered(channel Channel, id string) {
	o.remove(func(m Message, c Channel) bool { return c == channel && m.ID == id })
	delete(o.Failures, channel)
}

// Failed records a failed attempt to deliver the message with this ID. The message stays, unless some recipients have it,
// or it has been rejected for so long that it must not hold up the later ones.
func (o *Outbox) Failed(channel Channel, id string, err error, now time.Time) {
	partial, isPartial := errors.AsType[*PartialDeliveryError](err)
	isBlocking := errors.Is(err, ErrRejected) && o.Waiting(channel) > 1 && o.Failures[channel].lasts(now)
	o.editFailure(channel, func(f *Failure) {
		if f.Error = health.Truncate(err.Error(), maxTextBytes); f.FailingSince.IsZero() {
			f.FailingSince = now.UTC()
		}
		if isPartial {
			f.Refused, f.Dropped = partial.Refused, 0
		} else if isBlocking {
			f.Dropped++
		}
	})
	if isPartial || isBlocking {
		o.remove(func(m Message, c Channel) bool { return c == channel && m.ID == id })
	}
}

func (f Failure) lasts(now time.Time) bool {
	return !f.FailingSince.IsZero() && now.Sub(f.FailingSince).Abs() >= failureTolerance
}

// KeepRecipients forgets a refusal once none of its recipients is configured.
func (o *Outbox) KeepRecipients(to []string) {
	maps.DeleteFunc(o.Failures, func(_ Channel, f Failure) bool {
		return len(f.Refused) > 0 && !slices.ContainsFunc(f.Refused, func(refused string) bool { return slices.Contains(to, refused) })
	})
}

// KeepChannels forgets all other channels.
func (o *Outbox) KeepChannels(channels []Channel) {
	o.remove(func(_ Message, c Channel) bool { return !slices.Contains(channels, c) })
}

// remove also forgets the failures of the channels for which nothing waits any more, except a recipient's refusal.
func (o *Outbox) remove(unwanted func(Message, Channel) bool) {
	for i := range o.Messages {
		queued := &o.Messages[i]
		queued.Channels = slices.DeleteFunc(slices.Clone(queued.Channels), func(c Channel) bool { return unwanted(queued.Message, c) })
	}
	o.Messages = slices.DeleteFunc(o.Messages, func(queued QueuedMessage) bool { return len(queued.Channels) == 0 })
	maps.DeleteFunc(o.Failures, func(c Channel, f Failure) bool { return o.Waiting(c) == 0 && len(f.Refused) == 0 })
}

// Waiting counts the messages that a channel has not taken.
func (o *Outbox) Waiting(channel Channel) (count int) {
	for _, queued := range o.Messages {
		if slices.Contains(queued.Channels, channel) {
			count++
		}
	}
	return count
}

// Warnings has one for each of the channels that keeps failing. host is empty for the site's outbox.
func (o *Outbox) Warnings(host string, channels []Channel, now time.Time) (warnings []health.Warning) {
	for _, channel := range channels {
		if f := o.Failures[channel]; f.lasts(now) {
			w := health.Newf(health.NotificationsFailing, host, "notifications by %s fail (%d waiting): %s", channel, o.Waiting(channel), f.Error)
			w.Subject, w.Since = string(channel), f.FailingSince.Truncate(time.Second)
			warnings = append(warnings, w)
		}
	}
	return warnings
}
