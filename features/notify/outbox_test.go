package notify

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var recipients = []string{"ops", "boss", "gone"}

func drain(o *Outbox, channel Channel) (messages []Message) {
	for next := o.Next(channel, recipients); len(next) > 0; next = o.Next(channel, recipients) {
		messages = append(messages, next[0].Message)
		o.Delivered(next[0])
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
	o.Failed(o.Next(Mail, recipients)[0], errors.New("refused"), now)
	o.Failed(o.Next(Mail, recipients)[0], errors.New("refused"), now.Add(5*time.Minute))
	early, late := o.Warnings("", channels, now.Add(5*time.Minute)), o.Warnings("", channels, now.Add(failureTolerance))
	if len(early) != 0 || len(late) != 1 {
		t.Errorf("got %v and then %v, want no warning and then one", early, late)
	}
	if o.KeepChannels(nil); len(o.Messages)+len(o.Failures) > 0 {
		t.Errorf("got %+v after the channel's removal, want an empty outbox", o)
	}
}

func TestOutbox_RefusedRecipientWarnsUntilItIsRemoved(t *testing.T) {
	var o Outbox
	now, channels := time.Now(), []Channel{Mail}
	o.Add(NewMessage(Test, "lab", now, nil), channels)
	o.Failed(o.Next(Mail, recipients)[0], &RefusalError{Permanent: []string{"gone"}, Reasons: []string{"550"}}, now)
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
		o.Failed(o.Next(Webhook, nil)[0], ErrRejected, now.Add(age))
	}
	if got := drain(&o, Webhook); len(got) != 1 || got[0].Kind != Test || len(got[0].Notes) != 1 {
		t.Errorf("got %+v, want the last message with a note about the first", got)
	}
}

// mailServer has a reply for each recipient, and records the times of the mails that it accepts.
type mailServer struct {
	replies map[string]int
	inboxes map[string][]int64
	// bounced has the mails that it has refused permanently.
	bounced map[string][]int64
}

// attempt makes one round of deliveries, and reports whether it has changed what waits.
func (s mailServer) attempt(o *Outbox, now time.Time) bool {
	before := fmt.Sprint(o.Messages)
	for _, d := range o.Next(Mail, recipients) {
		var refusal RefusalError
		for _, to := range d.To {
			switch s.replies[to] {
			case 450:
				refusal.Temporary, refusal.Reasons = append(refusal.Temporary, to), append(refusal.Reasons, to)
			case 550:
				refusal.Permanent, refusal.Reasons = append(refusal.Permanent, to), append(refusal.Reasons, to)
				s.bounced[to] = append(s.bounced[to], d.Time.Unix())
			default:
				s.inboxes[to] = append(s.inboxes[to], d.Time.Unix())
			}
		}
		if len(refusal.Reasons) > 0 {
			o.Failed(d, &refusal, now)
		} else {
			o.Delivered(d)
		}
	}
	return fmt.Sprint(o.Messages) != before
}

func newMailServer(replies map[string]int) mailServer {
	return mailServer{replies: replies, inboxes: map[string][]int64{}, bounced: map[string][]int64{}}
}

// reload returns what a new leader or a restarted peer reads.
func reload[T Outbox | QuorumReport](t *rapid.T, value T) (loaded T) {
	encoded, err := json.Marshal(value)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(encoded, &loaded); err != nil {
		t.Fatal(err)
	}
	return loaded
}

// Whatever the server says about the other recipients, one that it accepts has every mail once and in order, except
// those that the server has refused permanently for that recipient.
func TestProperty_AcceptedRecipientHasEveryMailOnce(t *testing.T) {
	property.Check(t, 300, func(t *rapid.T) {
		var o Outbox
		var written []int64
		server := newMailServer(map[string]int{})
		for range rapid.IntRange(1, 12).Draw(t, "steps") {
			for range rapid.IntRange(0, 2).Draw(t, "messages") {
				written = append(written, int64(len(written)))
				o.Add(NewMessage(Began, "lab", time.Unix(written[len(written)-1], 0), nil), []Channel{Mail})
			}
			for _, to := range recipients {
				server.replies[to] = rapid.SampledFrom([]int{250, 450, 550}).Draw(t, to)
			}
			for server.attempt(&o, time.Now()) {
				o = reload(t, o)
				o.KeepRecipients(recipients)
			}
			for to, reply := range server.replies {
				got := server.inboxes[to]
				if lost := without(without(written, got), server.bounced[to]); reply == 250 && len(lost) > 0 || !slices.Equal(got, intersect(written, got)) {
					t.Fatalf("%s got the mails %v of %v, and the server has refused only %v permanently", to, got, written, server.bounced[to])
				}
			}
			if f := o.Failures[Mail]; (f.Error != "") != (o.Waiting(Mail) > 0 || len(f.Refused) > 0) {
				t.Fatalf("got %+v, want a failure exactly while a mail waits or a recipient is refused", o)
			}
		}
	})
}

func TestOutbox_DeferredRecipientWarnsUntilItIsRemoved(t *testing.T) {
	var o Outbox
	now, channels, server := time.Now(), []Channel{Mail}, newMailServer(map[string]int{"boss": 450})
	for _, age := range []time.Duration{0, failureTolerance} {
		o.Add(NewMessage(Test, "lab", now, nil), channels)
		server.attempt(&o, now.Add(age))
	}
	if o.Waiting(Mail) != 2 || len(o.Warnings("", channels, now.Add(failureTolerance))) != 1 {
		t.Errorf("got %+v, want two waiting mails and a warning", o)
	}
	if o.KeepRecipients([]string{"ops"}); len(o.Messages)+len(o.Failures) > 0 {
		t.Errorf("got %+v after the recipient's removal, want an empty outbox", o)
	}
}

func TestOutbox_RetryKeepsTheTextOfAPermanentRefusal(t *testing.T) {
	var o Outbox
	server := newMailServer(map[string]int{"gone": 550})
	o.Add(NewMessage(Test, "lab", time.Now(), nil), []Channel{Mail})
	for _, reply := range []int{450, 450, 250} {
		server.replies["boss"] = reply
		server.attempt(&o, time.Now())
	}
	if o.Waiting(Mail) != 0 || !strings.Contains(o.Failures[Mail].Error, "gone") {
		t.Errorf("got %+v, want no waiting mail, and the refusal of gone", o)
	}
}
