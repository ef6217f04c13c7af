package peer

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openMailbox does what a new leader does.
func openMailbox(t *testing.T, s records.Store) *mailbox[siteState] {
	t.Helper()
	var state siteState
	version, err := s.Get(stateKey, &state)
	must(t, err)
	box := &mailbox[siteState]{outbox: func(s *siteState) *notify.Outbox { return &s.Outbox }, save: stateWriter(s, version)}
	must(t, box.load(state))
	return box
}

func add(kind notify.Kind) func(*siteState) {
	return func(s *siteState) {
		s.Outbox.Add(notify.NewMessage(kind, "lab", time.Now(), nil), []notify.Channel{notify.Mail, notify.Syslog})
	}
}

// mockSender is a sender with two recipients.
type mockSender func(notify.Delivery) error

func (mockSender) recipients() []string { return []string{"ops", "boss"} }

func (s mockSender) send(_ context.Context, d notify.Delivery) error { return s(d) }

// deliverFor returns the kinds of the messages that the working channel has taken. All other channels fail.
func deliverFor(t *testing.T, box *mailbox[siteState], d time.Duration, working notify.Channel) (taken []notify.Kind) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	box.deliver(ctx, slog.New(slog.DiscardHandler), mockSender(func(d notify.Delivery) error {
		if d.Channel != working {
			return errors.New("refused")
		}
		taken = append(taken, d.Kind)
		return nil
	}))
	return taken
}

func TestMailbox_SurvivesOutageAndFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := store.New(store.Options{})
		s := records.Store{Local: local, Proposer: store.NewLocal(local)}
		first, want := openMailbox(t, s), []notify.Kind{notify.Began, notify.Ended}
		must(t, first.update(t.Context(), add(notify.Began)))
		must(t, first.update(t.Context(), add(notify.Ended)))
		if got := deliverFor(t, first, time.Hour, notify.Syslog); !slices.Equal(got, want) {
			t.Errorf("got %v by syslog, want %v", got, want)
		}
		if got := deliverFor(t, openMailbox(t, s), time.Minute, notify.Syslog); len(got) > 0 {
			t.Errorf("got %v again after a failover, want nothing", got)
		}
		if got := deliverFor(t, openMailbox(t, s), time.Minute, notify.Mail); !slices.Equal(got, want) {
			t.Errorf("got %v by mail after the outage, want %v", got, want)
		}
		if err := first.update(t.Context(), add(notify.Summary)); !errors.Is(err, records.ErrChanged) {
			t.Errorf("got %v from the deposed leader's write, want %v", err, records.ErrChanged)
		}
	})
}

func TestMailbox_RetriesOnlyTheGreylistedRecipient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		local := store.New(store.Options{})
		s := records.Store{Local: local, Proposer: store.NewLocal(local)}
		want, inboxes := []notify.Kind{notify.Began, notify.Ended}, map[string][]notify.Kind{}
		for _, kind := range want {
			must(t, openMailbox(t, s).update(t.Context(), add(kind)))
		}
		for _, greylisted := range []string{"boss", ""} { // The second leader finds the greylisting over.
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			openMailbox(t, s).deliver(ctx, slog.New(slog.DiscardHandler), mockSender(func(d notify.Delivery) (err error) {
				for _, to := range d.To {
					if to == greylisted {
						err = &notify.RefusalError{Temporary: []string{to}, Reasons: []string{"450"}}
					} else {
						inboxes[to] = append(inboxes[to], d.Kind)
					}
				}
				return err
			}))
			cancel()
			if !slices.Equal(inboxes["ops"], want) || slices.Equal(inboxes["boss"], want) != (greylisted == "") {
				t.Errorf("while %q is greylisted: got %v, want %v for the others", greylisted, inboxes, want)
			}
		}
	})
}

func TestMailbox_DeliversWhenItCannotSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		box := &mailbox[siteState]{
			outbox: func(s *siteState) *notify.Outbox { return &s.Outbox },
			save:   func(context.Context, json.RawMessage) error { return errors.New("no space") },
		}
		if err := box.update(t.Context(), add(notify.Began)); err == nil {
			t.Error("got no error from the update, want that of the store")
		}
		if got := deliverFor(t, box, time.Hour, notify.Mail); len(got) != 1 {
			t.Errorf("got %v, want the message once", got)
		}
	})
}

func TestWorkOf_ExcusesOnlyRunningWork(t *testing.T) {
	hostOf := func(name string) string { return "node-of-" + name }
	upgrade := operation.Status{Kind: operation.Upgrade, State: operation.Running, Hosts: []string{"a"}}
	if work := workOf([]operation.Status{upgrade}, hostOf); !work.Restarting["node-of-a"] || work.AnyHost || work.AnyPeer {
		t.Errorf("got %+v, want only the upgrade's current host", work)
	}
	upgrade.State = operation.Stopped
	if work := workOf([]operation.Status{upgrade, {Kind: operation.Hardening, State: operation.Waiting}}, hostOf); work.Running {
		t.Errorf("got %+v, want no work", work)
	}
}

func TestEarliestServing_RestartOfOnePeerIsNoColdStart(t *testing.T) {
	now := time.Now()
	answers := map[string]ownWarnings{"silent": {}, "running": {ServingFor: time.Hour}}
	if got, want := earliestServing(now.Add(-time.Minute), now, answers), now.Add(-time.Hour); !got.Equal(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestDetailedInterval_LimitsTheShareOfSlowChecks(t *testing.T) {
	for _, took := range []time.Duration{time.Millisecond, time.Second, 20 * time.Second} {
		urgent, idle := detailedInterval(took, true), detailedInterval(took, false)
		if urgent < urgentShare*took || idle < max(urgent, idleInterval) || idle > maxDetailedInterval {
			t.Errorf("checks of %v: got %v while a warning settles and else %v, want both within their limits", took, urgent, idle)
		}
	}
}
