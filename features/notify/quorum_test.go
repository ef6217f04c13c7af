package notify

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestQuorumReport(t *testing.T) {
	start, channels := time.Now(), []Channel{Mail, Syslog}
	for name, c := range map[string]struct {
		lasts                time.Duration
		earlier              []ReportProgress
		expected, isCutOff   bool
		wantSyslog, wantMail int
	}{
		"election":                  {lasts: 30 * time.Second},
		"loss":                      {lasts: time.Hour, wantSyslog: 2, wantMail: 2},
		"another survivor sends":    {lasts: time.Hour, earlier: []ReportProgress{{Queued: true, Delivered: channels}}},
		"another survivor is stuck": {lasts: time.Hour, earlier: []ReportProgress{{Queued: true}}, wantSyslog: 2},
		"another survivor is mute":  {lasts: time.Hour, earlier: []ReportProgress{{}}, wantSyslog: 2, wantMail: 2},
		"cold start":                {lasts: 10 * time.Minute, expected: true},
		"failed cold start":         {lasts: time.Hour, expected: true, wantSyslog: 2, wantMail: 2},
		"cut off":                   {lasts: time.Hour, isCutOff: true, wantSyslog: 2},
	} {
		var r QuorumReport
		var syslog []Message // Only this channel works during the loss.
		for age := time.Duration(0); age <= c.lasts; age += CheckInterval {
			r.ObserveLoss(QuorumObservation{Now: start.Add(age), Since: start, Earlier: c.earlier, Expected: c.expected, Channels: channels})
			syslog = append(syslog, drain(&r.Outbox, Syslog)...)
		}
		r.ObserveLeader(start.Add(c.lasts), "h1", c.isCutOff)
		r.ObserveLeader(start.Add(c.lasts), "h1", c.isCutOff)
		syslog = append(syslog, drain(&r.Outbox, Syslog)...)
		if mails := drain(&r.Outbox, Mail); len(syslog) != c.wantSyslog || len(mails) != c.wantMail {
			t.Errorf("%s: got %d syslog messages and %d mails, want %d and %d", name, len(syslog), len(mails), c.wantSyslog, c.wantMail)
		}
	}
}

// Each channel gets one beginning and one end. The beginning arrives in the turn of the first peer that reaches the
// channel, and so within a minute in the ordinary case.
func TestProperty_LostQuorumIsReportedOnceOnEachChannel(t *testing.T) {
	property.Check(t, 30, func(t *rapid.T) {
		start, channels := time.Unix(1e9, 0), []Channel{Mail, Webhook, Syslog}
		peers := make([]QuorumReport, rapid.IntRange(1, 4).Draw(t, "survivors"))
		reachable := rapid.SliceOfN(rapid.SliceOfDistinct(rapid.SampledFrom(channels), rapid.ID), len(peers), len(peers)).Draw(t, "reachable")
		noticed := rapid.SliceOfN(rapid.IntRange(0, 10), len(peers), len(peers)).Draw(t, "seconds until each peer notices")
		lasts := time.Duration(rapid.IntRange(5, 7).Draw(t, "minutes")) * time.Minute
		got, arrived := map[Channel][]Kind{}, map[Channel]time.Duration{}
		deliver := func(r *QuorumReport, channels []Channel, age time.Duration) {
			for _, c := range channels {
				for _, m := range drain(&r.Outbox, c) {
					if got[c] = append(got[c], m.Kind); m.Kind == Began {
						arrived[c] = age
					}
				}
			}
		}
		for age := time.Duration(0); age <= lasts; age += 5 * time.Second {
			var progress []ReportProgress
			for _, r := range peers {
				progress = append(progress, r.Progress())
			}
			for i := range peers {
				since := start.Add(time.Duration(noticed[i]) * time.Second)
				peers[i].ObserveLoss(QuorumObservation{Now: start.Add(age), Since: since, Earlier: progress[:i], Later: progress[i+1:], Channels: channels})
				peers[i] = reload(t, peers[i])
				deliver(&peers[i], reachable[i], age)
			}
		}
		for i := range peers { // All peers reach all channels again.
			peers[i].ObserveLeader(start.Add(lasts), "h1", false)
			deliver(&peers[i], channels, lasts)
		}
		for _, c := range channels {
			if want := []Kind{Began, Ended}; !slices.Equal(got[c], want) {
				t.Fatalf("got %v by %s, want %v", got[c], c, want)
			}
			turn := slices.IndexFunc(reachable, func(channels []Channel) bool { return slices.Contains(channels, c) })
			if limit := time.Minute + time.Duration(turn)*turnTime; turn >= 0 && arrived[c] > limit {
				t.Fatalf("got the message by %s after %v, want it within %v", c, arrived[c], limit)
			}
		}
	})
}
