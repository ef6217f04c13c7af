package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/tripod-cluster/tripod/features/notify"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	deliveryPollInterval = time.Second
	retryInterval        = 15 * time.Second
)

// mailbox holds a value that contains an outbox, and saves each change. If it cannot save, it continues from memory and
// tries again at the next update, because a full store or disk must be reported too.
type mailbox[T any] struct {
	outbox func(*T) *notify.Outbox
	save   func(ctx context.Context, encoded json.RawMessage) error

	mu    sync.Mutex
	value T
	saved []byte
}

// load sets the value that is already saved.
func (b *mailbox[T]) load(value T) (err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.value = value
	b.saved, err = json.Marshal(value)
	return err
}

func (b *mailbox[T]) read(use func(*T)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	use(&b.value)
}

func (b *mailbox[T]) update(ctx context.Context, change func(*T)) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	change(&b.value)
	encoded, err := json.Marshal(b.value)
	if err != nil || bytes.Equal(encoded, b.saved) {
		return err
	}
	if err := b.save(ctx, encoded); err != nil {
		return err
	}
	b.saved = encoded
	return nil
}

// sender sends messages with the site's current settings.
type sender interface {
	recipients() []string
	send(context.Context, notify.Delivery) error
}

// deliver empties the outbox until ctx ends. A slow channel does not delay the others.
func (b *mailbox[T]) deliver(ctx context.Context, log *slog.Logger, s sender) {
	var channels sync.WaitGroup
	for _, channel := range []notify.Channel{notify.Mail, notify.Webhook, notify.Syslog} {
		channels.Go(func() {
			for wait := time.Duration(0); delay.Sleep(ctx, wait); {
				wait = b.deliverNext(ctx, log, channel, s)
			}
		})
	}
	channels.Wait()
}

// deliverNext returns the time until the next attempt.
func (b *mailbox[T]) deliverNext(ctx context.Context, log *slog.Logger, channel notify.Channel, s sender) time.Duration {
	var deliveries []notify.Delivery
	var wasFailing bool
	recipients := s.recipients()
	b.read(func(value *T) {
		deliveries = b.outbox(value).Next(channel, recipients)
		wasFailing = b.outbox(value).Failures[channel].Error != ""
	})
	if len(deliveries) == 0 {
		return deliveryPollInterval
	}
	wait := retryInterval
	for _, d := range deliveries {
		record := func(value *T) { b.outbox(value).Delivered(d) }
		switch err := s.send(ctx, d); {
		case err == nil:
			wait = 0
			log.Info("sent a notification", "channel", channel, "title", d.Title())
		case ctx.Err() != nil && !isRefusal(err):
			return 0
		default:
			record = func(value *T) { b.outbox(value).Failed(d, err, time.Now()) }
			if !wasFailing {
				log.Warn("cannot send a notification", "channel", channel, "err", err)
			}
		}
		// A delivery is recorded also while the leadership moves, or the next leader would repeat it.
		if err := b.update(context.WithoutCancel(ctx), record); err != nil {
			log.Warn("cannot record the delivery of a notification", "channel", channel, "err", err)
		}
	}
	return wait
}

// isRefusal reports whether a mail may have reached some recipients in spite of the error.
func isRefusal(err error) bool {
	_, found := errors.AsType[*notify.RefusalError](err)
	return found
}
