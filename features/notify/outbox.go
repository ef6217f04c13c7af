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

// RefusalError means that a mail server has refused recipients. Any others have the mail.
type RefusalError struct {
	// Permanent has the recipients with a 5xx reply, and Temporary those with a 4xx reply.
	Permanent, Temporary []string
	Reasons              []string
}

func (e *RefusalError) Error() string { return strings.Join(e.Reasons, "; ") }

// QueuedMessage is a message with the channels that have not taken it yet.
type QueuedMessage struct {
	Message
	Channels []Channel `json:"channels"`
	// Pending has the recipients that still lack the mail. It is empty until one recipient has it.
	Pending []string `json:"pending,omitempty"`
}

// isPartlyDelivered reports whether the channel has taken the message for some of its recipients.
func (q QueuedMessage) isPartlyDelivered(channel Channel) bool {
	return channel == Mail && len(q.Pending) > 0
}

// Delivery is one attempt to send a message.
type Delivery struct {
	Message
	Channel Channel
	// To has the recipients of this attempt to send a mail.
	To []string
	// held has the recipients that lack the mail too, but must first get an earlier one.
	held              []string
	isPartlyDelivered bool
}

// Failure describes a channel's trouble since its last delivery.
type Failure struct {
	FailingSince time.Time `json:"failingSince,omitzero"`
	Error        string    `json:"error,omitempty"`
	// Dropped counts the messages that were removed from a full outbox, or because the server kept rejecting them.
	Dropped int `json:"dropped,omitempty"`
	// Refused has the recipients for which the server has permanently refused the last mail, which others got.
	Refused []string `json:"refused,omitempty"`
}

// Outbox is a bounded queue of messages. Each channel, and each recipient of mail, takes them in order, at its own pace.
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
	if failure.Error == "" && failure.Dropped == 0 {
		delete(o.Failures, channel)
	}
}

// Next returns the oldest message that waits for a channel. For mail it returns the oldest one of each recipient, so
// that a deferred recipient does not hold up the others. The messages say so if earlier ones were dropped.
func (o *Outbox) Next(channel Channel, recipients []string) (deliveries []Delivery) {
	var busy []string
	for _, queued := range o.Messages {
		if !slices.Contains(queued.Channels, channel) {
			continue
		}
		d := Delivery{Message: queued.Message, Channel: channel, isPartlyDelivered: queued.isPartlyDelivered(channel)}
		if dropped := o.Failures[channel].Dropped; dropped > 0 {
			d.Notes = append(slices.Clone(d.Notes), fmt.Sprintf("Earlier messages were dropped, because too many were waiting or the server rejected them: %d.", dropped))
		}
		if channel != Mail {
			return []Delivery{d}
		}
		pending := recipients
		if d.isPartlyDelivered {
			pending = intersect(recipients, queued.Pending)
		}
		if d.To, d.held = without(pending, busy), intersect(pending, busy); len(d.To) > 0 {
			busy, deliveries = append(busy, d.To...), append(deliveries, d)
		}
	}
	return deliveries
}

func intersect[T comparable](list, others []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return !slices.Contains(others, item) })
}

func without[T comparable](list, unwanted []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return slices.Contains(unwanted, item) })
}

// Delivered records a successful attempt. That ends the channel's failure, unless other recipients are still refused.
func (o *Outbox) Delivered(d Delivery) {
	o.editFailure(d.Channel, func(f *Failure) { f.Refused, f.Dropped = without(f.Refused, d.To), 0 })
	o.finish(d, d.held)
	isPending := slices.ContainsFunc(o.Messages, func(q QueuedMessage) bool { return q.isPartlyDelivered(d.Channel) })
	if !isPending && len(o.Failures[d.Channel].Refused) == 0 {
		delete(o.Failures, d.Channel)
	}
}

// Failed records a failed attempt. The message stays, unless it has been rejected for so long that it must not hold up
// the later ones. Once a recipient has a mail, it stays only for those that the server has not refused permanently.
func (o *Outbox) Failed(d Delivery, err error, now time.Time) {
	refusal, isRefusal := errors.AsType[*RefusalError](err)
	isPartial := isRefusal && (d.isPartlyDelivered || len(refusal.Permanent)+len(refusal.Temporary) < len(d.To))
	isBlocking := errors.Is(err, ErrRejected) && o.Waiting(d.Channel) > 1 && o.Failures[d.Channel].lasts(now)
	o.editFailure(d.Channel, func(f *Failure) {
		otherRefused := without(f.Refused, d.To)
		if len(otherRefused) == 0 { // Their refusal outlasts this failure, so its text must stay.
			f.Error = health.Truncate(err.Error(), maxTextBytes)
		}
		if f.FailingSince.IsZero() {
			f.FailingSince = now.UTC()
		}
		if isPartial {
			f.Refused, f.Dropped = append(otherRefused, refusal.Permanent...), 0
		} else if isBlocking {
			f.Dropped++
		}
	})
	if isPartial {
		o.finish(d, slices.Concat(d.held, refusal.Temporary))
	} else if isBlocking {
		o.finish(d, nil)
	}
}

// finish removes a message from its channel, or keeps it there only for the pending recipients.
func (o *Outbox) finish(d Delivery, pending []string) {
	if len(pending) == 0 {
		o.remove(func(q QueuedMessage, c Channel) bool { return c == d.Channel && q.ID == d.ID })
		return
	}
	for i, q := range o.Messages {
		if q.ID == d.ID && slices.Contains(q.Channels, Mail) {
			o.Messages[i].Pending = pending
		}
	}
}

func (f Failure) lasts(now time.Time) bool {
	return !f.FailingSince.IsZero() && now.Sub(f.FailingSince).Abs() >= failureTolerance
}

// KeepRecipients forgets the refusals of all other recipients, and the mails that wait only for them.
func (o *Outbox) KeepRecipients(to []string) {
	o.editFailure(Mail, func(f *Failure) { f.Refused = intersect(f.Refused, to) })
	o.remove(func(q QueuedMessage, c Channel) bool {
		return q.isPartlyDelivered(c) && len(intersect(q.Pending, to)) == 0
	})
}

// ForgetRefusals lets the failure of the mail channel end as soon as no mail waits.
func (o *Outbox) ForgetRefusals() {
	o.editFailure(Mail, func(f *Failure) { f.Refused = nil })
	o.forgetIdleFailures()
}

// KeepChannels forgets all other channels.
func (o *Outbox) KeepChannels(channels []Channel) {
	o.remove(func(_ QueuedMessage, c Channel) bool { return !slices.Contains(channels, c) })
}

func (o *Outbox) remove(unwanted func(QueuedMessage, Channel) bool) {
	for i := range o.Messages {
		queued := &o.Messages[i]
		queued.Channels = slices.DeleteFunc(slices.Clone(queued.Channels), func(c Channel) bool { return unwanted(*queued, c) })
		if !slices.Contains(queued.Channels, Mail) {
			queued.Pending = nil
		}
	}
	o.Messages = slices.DeleteFunc(o.Messages, func(queued QueuedMessage) bool { return len(queued.Channels) == 0 })
	o.forgetIdleFailures()
}

// forgetIdleFailures forgets the failures of the channels for which nothing waits any more, except a recipient's refusal.
func (o *Outbox) forgetIdleFailures() {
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
