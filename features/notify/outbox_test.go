package notify

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func drain(o *Outbox, channel Channel) (messages []Message) {
	for m, found := o.Next(channel); found; m, found = o.Next(channel) {
		messages = append(messages, m)
		o.Delivered(channel, m.ID)
	}
	return messages
}

func TestProperty_OutboxDeliversInOrderOrCounts(t *testing.T) {
	property.Check(t, 20, func(t *rapid.T) {
		var o Outbox
		count := rapid.IntRange(1, 400).Draw(t, "messages")
		w := health.New(health.BackupFailing, "", strings.Repeat("x", rapid.IntRange(0, 5000).Draw(t, "size")))
		warnings := slices.Repeat([]health.Warning{w}, rapid.IntRange(1, 30).Draw(t, "warnings"))
		for i := range count {
			o.Add(NewMessage(Began, "lab", time.Unix(int64(i), 0), warnings), []Channel{Mail, Syslog})
			if got := len(drain(&o, Syslog)); got != 1 {
				t.Fatalf("got %d messages on the working channel, want 1", got)
			}
		}
		if encoded, err := json.Marshal(o); err != nil || len(encoded) > 2*maxQueuedBytes {
			t.Fatalf("got %d bytes and the error %v, want a bounded outbox", len(encoded), err)
		}
		dropped := o.Failures[Mail].Dropped
		mails := drain(&o, Mail)
		for i, m := range mails {
			if int(m.Time.Unix()) != dropped+i || len(m.Notes) > 0 != (i == 0 && dropped > 0) {
				t.Fatalf("after %d dropped messages, mail %d has the time %d and the notes %q", dropped, i, m.Time.Unix(), m.Notes)
			}
		}
		if dropped+len(mails) != count || len(o.Messages)+len(o.Failures) > 0 {
			t.Fatalf("got %d dropped and %d delivered, want %d in all, and an empty outbox", dropped, len(mails), count)
		}
	})
}

func TestOutbox_WarnsOfLastingFailure(t *testing.T) {
	var o Outbox
	now, channels := time.Now(), []Channel{Mail}
	o.Add(NewMessage(Test, "lab", now, nil), channels)
	o.Failed(Mail, o.Messages[0].ID, errors.New("refused"), now)
	o.Failed(Mail, o.Messages[0].ID, errors.New("refused"), now.Add(5*time.Minute))
	early, late := o.Warnings("", channels, now.Add(5*time.Minute)), o.Warnings("", channels, now.Add(failureTolerance))
	if len(early) != 0 || len(late) != 1 {
		t.Errorf("got %v and then %v, want no warning and then one", early, late)
	}
	if o.KeepChannels(nil); len(o.Messages)+len(o.Failures) > 0 {
		t.Errorf("got %+v after the channel's removal, want an empty outbox", o)
	}
}

func TestQuorumReport(t *testing.T) {
	start, channels := time.Now(), []Channel{Mail, Syslog}
	for name, c := range map[string]struct {
		lasts                      time.Duration
		second, expected, isCutOff bool
		wantSyslog, wantMail       int
	}{
		"election":               {lasts: 30 * time.Second},
		"loss":                   {lasts: time.Hour, wantSyslog: 2, wantMail: 2},
		"another survivor sends": {lasts: time.Hour, second: true},
		"cold start":             {lasts: 10 * time.Minute, expected: true},
		"failed cold start":      {lasts: time.Hour, expected: true, wantSyslog: 2, wantMail: 2},
		"cut off":                {lasts: time.Hour, isCutOff: true, wantSyslog: 2},
	} {
		var r QuorumReport
		var syslog []Message // Only this channel works during the loss.
		for age := time.Duration(0); age <= c.lasts; age += CheckInterval {
			r.ObserveLoss(QuorumObservation{Now: start.Add(age), Since: start, IsFirst: !c.second, Expected: c.expected, Channels: channels})
			syslog = append(syslog, drain(&r.Outbox, Syslog)...)
		}
		r.ObserveLeader(start.Add(c.lasts), "h1", c.isCutOff, channels)
		r.ObserveLeader(start.Add(c.lasts), "h1", c.isCutOff, channels)
		syslog = append(syslog, drain(&r.Outbox, Syslog)...)
		if mails := drain(&r.Outbox, Mail); len(syslog) != c.wantSyslog || len(mails) != c.wantMail {
			t.Errorf("%s: got %d syslog messages and %d mails, want %d and %d", name, len(syslog), len(mails), c.wantSyslog, c.wantMail)
		}
	}
}

func TestOutbox_RefusedRecipientWarnsUntilItIsRemoved(t *testing.T) {
	var o Outbox
	now, channels := time.Now(), []Channel{Mail}
	o.Add(NewMessage(Test, "lab", now, nil), channels)
	o.Failed(Mail, o.Messages[0].ID, &PartialDeliveryError{Refused: []string{"gone"}, Err: errors.New("550")}, now)
	o.KeepChannels(channels)
	o.KeepRecipients([]string{"ops", "gone"})
	if o.Waiting(Mail) != 0 || len(o.Warnings("", channels, now.Add(failureTolerance))) != 1 {
		t.Errorf("got %+v, want no second copy, and a warning", o)
	}
	if o.KeepRecipients([]string{"ops"}); len(o.Failures) > 0 {
		t.Errorf("got %+v after the recipient's removal, want no failure", o)
	}
}

func TestOutbox_RejectedMessageBlocksNoOther(t *testing.T) {
	var o Outbox
	now := time.Now()
	for _, kind := range []Kind{Summary, Test} {
		o.Add(NewMessage(kind, "lab", now, nil), []Channel{Webhook})
	}
	for _, age := range []time.Duration{0, time.Minute, failureTolerance, time.Hour} {
		o.Failed(Webhook, o.Messages[0].ID, ErrRejected, now.Add(age))
	}
	if got := drain(&o, Webhook); len(got) != 1 || got[0].Kind != Test || len(got[0].Notes) != 1 {
		t.Errorf("got %+v, want the last message with a note about the first", got)
	}
}
