package peer

import (
	"bytes"
	"context"
	"encoding/json"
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

// deliver empties the outbox until ctx ends. A slow channel does not delay the others.
func (b *mailbox[T]) deliver(ctx context.Context, log *slog.Logger, send func(context.Context, notify.Channel, notify.Message) error) {
	var channels sync.WaitGroup
	for _, channel := range []notify.Channel{notify.Mail, notify.Webhook, notify.Syslog} {
		channels.Go(func() {
			for wait := time.Duration(0); delay.Sleep(ctx, wait); {
				wait = b.deliverNext(ctx, log, channel, send)
			}
		})
	}
	channels.Wait()
}

// deliverNext returns the time until the next attempt.
func (b *mailbox[T]) deliverNext(ctx context.Context, log *slog.Logger, channel notify.Channel,
	send func(context.Context, notify.Channel, notify.Message) error,
) time.Duration {
	var message notify.Message
	var found, wasFailing bool
	b.read(func(value *T) {
		message, found = b.outbox(value).Next(channel)
		wasFailing = b.outbox(value).Failures[channel].Error != ""
	})
	if !found {
		return deliveryPollInterval
	}
	wait, record := time.Duration(0), func(value *T) { b.outbox(value).Delivered(channel, message.ID) }
	switch err := send(ctx, channel, message); {
	case err == nil:
		log.Info("sent a notification", "channel", channel, "title", message.Title())
	case ctx.Err() != nil:
		return 0
	default:
		wait, record = retryInterval, func(value *T) { b.outbox(value).Failed(channel, message.ID, err, time.Now()) }
		if !wasFailing {
			log.Warn("cannot send a notification", "channel", channel, "err", err)
		}
	}
	// A delivery is recorded also while the leadership moves, or the next leader would repeat it.
	if err := b.update(context.WithoutCancel(ctx), record); err != nil {
		log.Warn("cannot record the delivery of a notification", "channel", channel, "err", err)
	}
	return wait
}
