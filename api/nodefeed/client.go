package nodefeed

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strconv"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/rest"
)

// Update is one batch of changes. The first batch of a connection may be empty.
type Update struct {
	revision int64
	replaced []byte // buckets that now have no Nodes other than those in set
	set      []*v1.Node
	deleted  []string
}

// Follow reads the feed, starting at pos, and returns the error that ended it. It calls apply for each
// complete batch, after advancing pos. If apply is nil, the Nodes are not decoded. A peer that denies the feed causes
// a Forbidden error. A stream that reaches its maximum age is reopened at once.
func (r *Receiver) Follow(ctx context.Context, api rest.Interface, pos *Position, apply func(Update) error) error {
	return r.follow(ctx, api, pos, true, apply)
}

// FetchSettings opens the feed only until a peer has sent the settings.
func FetchSettings(ctx context.Context, api rest.Interface) (Settings, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := NewReceiver(slog.New(slog.DiscardHandler))
	_, received := r.Settings()
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err = r.follow(ctx, api, &Position{}, false, nil)
	}()
	select {
	case <-ended:
		return Settings{}, err
	case <-received:
		cancel()
		<-ended
	}
	settings, _ := r.Settings()
	return settings, nil
}

// follow opens a session for the extensions only if the stream is a lasting one.
func (r *Receiver) follow(ctx context.Context, api rest.Interface, pos *Position, lasting bool, apply func(Update) error) error {
	defer r.setReady(false)
	for {
		err := r.readStream(ctx, api, pos, lasting, apply)
		if apierrors.IsForbidden(err) {
			r.setDenial(err)
		}
		r.setInterrupted(!apierrors.IsForbidden(err))
		if !errors.Is(err, errMaxAge) {
			return err
		}
	}
}

func (r *Receiver) readStream(ctx context.Context, api rest.Interface, pos *Position, lasting bool, apply func(Update) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(idleTimeout, func() { cancel(fmt.Errorf("no data received for %s", idleTimeout)) })
	defer watchdog.Stop()
	request := api.Get().AbsPath(Path).SetHeader(settingsHeader, strconv.FormatUint(r.settingsDigest(), 10))
	if *pos != (Position{}) {
		request.SetHeader(positionHeader, pos.encode())
	}
	uplink := newUplink(ctx)
	defer uplink.close()
	if extensions := r.currentExtensions(); lasting && len(extensions) > 0 {
		uplink.extensions = extensions
		request.Body(&uplink.body)
	}
	body, err := request.Stream(ctx)
	if err == nil {
		defer body.Close()
		err = r.readBatches(bufio.NewReader(body), uplink, pos, apply, func() { watchdog.Reset(idleTimeout) })
	}
	return fmt.Errorf("receive the Nodes: %w", cmp.Or(context.Cause(ctx), err))
}

// readBatches reads frames until there is an error. An incomplete batch has no effect.
func (r *Receiver) readBatches(in *bufio.Reader, uplink *Uplink, pos *Position, apply func(Update) error, onFrame func()) error {
	var update Update
	next := *pos
	for first := true; ; first = false {
		f, length, err := readFrameHeader(in, maxPayloadBytes)
		if err != nil {
			return err
		}
		onFrame()
		kind, bucket, value, handler := f.Kind, f.Bucket, f.Value, uplink.handlerOf(f.Kind)
		isChange := kind == frameBucket || kind == frameSet || kind == frameDelete
		switch {
		case isChange && apply != nil:
			err = update.readChange(in, kind, bucket, length)
		case kind == frameWatch && handler != nil:
			err, handler = readWatchFrame(in, f, length, handler), nil
		case kind == frameSettings, kind == frameReadiness, handler != nil:
			err = f.readPayload(in, length)
		default:
			_, err = in.Discard(int(length))
		}
		if err != nil {
			return err
		}
		if first {
			r.setDenial(nil)
			uplink.open(string(f.Payload))
		}
		switch {
		case handler != nil:
			if err := handler.Receive(f); err != nil {
				return err
			}
		case kind == frameMaxAge:
			return errMaxAge
		case kind == frameReadiness:
			r.setReady(value == 1)
		case kind == frameSettings:
			r.receiveSettings(value, f.Payload)
		case isChange:
			next.digests[bucket] = value
		case kind == frameCommit:
			next.revision, update.revision = int64(value), int64(value)
			*pos = next
			if apply != nil {
				if err := apply(update); err != nil {
					return err
				}
			}
			r.setInterrupted(false)
			update = Update{}
		}
	}
}

// readChange adds the payload of one frame to the update.
func (u *Update) readChange(r io.Reader, kind, bucket byte, length uint32) error {
	payload := make([]byte, length)
	_, err := io.ReadFull(r, payload)
	if err != nil {
		return err
	}
	switch kind {
	case frameDelete:
		u.deleted = append(u.deleted, string(payload))
		return nil
	case frameBucket:
		u.replaced = append(u.replaced, bucket)
		if payload, err = io.ReadAll(io.LimitReader(flate.NewReader(bytes.NewReader(payload)), maxPayloadBytes+1)); err != nil {
			return fmt.Errorf("decompress bucket %d: %w", bucket, err)
		}
		if len(payload) > maxPayloadBytes {
			return fmt.Errorf("bucket %d has more than %d bytes", bucket, maxPayloadBytes)
		}
	}
	var list v1.NodeList
	if err := list.Unmarshal(payload); err != nil {
		return fmt.Errorf("decode the Nodes of bucket %d: %w", bucket, err)
	}
	for _, n := range list.Items { // Each Node is copied, so that it does not retain the whole list.
		u.set = append(u.set, &n)
	}
	return nil
}
