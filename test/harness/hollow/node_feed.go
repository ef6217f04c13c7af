package hollow

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/url"

	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/nodefeed"
)

// newReceiver returns the node's side of its sessions, for one run of the node.
func (n *node) newReceiver() *nodefeed.Receiver {
	feed := nodefeed.NewReceiver(slog.Default())
	n.client.writes.Store(nodefeed.NewWriteClient(feed))
	return feed
}

// followNodeFeed runs noded's own client of the node feed, without decoding.
func (n *node) followNodeFeed(ctx context.Context, feed *nodefeed.Receiver, state *streamState, position *nodefeed.Position) {
	err := streamTransport{n.client, state.opened}.follow(ctx, feed, position, nil)
	state.failed(ctx, nodefeed.Path, err, func() { n.followNodeFeed(ctx, feed, state, position) })
}

// answerSettings sends each new patch of Config.OnSettings.
func (n *node) answerSettings(ctx context.Context, feed *nodefeed.Receiver) {
	var sent []byte
	for {
		settings, changed := feed.Settings()
		if patch := n.cluster.cfg.OnSettings(settings); patch != nil && !bytes.Equal(patch, sent) {
			r := request{method: http.MethodPatch, path: "/api/v1/nodes/" + n.name, contentType: string(types.MergePatchType), body: patch}
			if n.client.callUntilSuccess(ctx, "settings", r) != nil {
				return
			}
			sent = patch
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

// readNodeFeed advances position to the current state of the cluster.
func (n *node) readNodeFeed(ctx context.Context, position *nodefeed.Position) error {
	synced := errors.New("synced")
	if err := (streamTransport{n.client, func() {}}).follow(ctx, nodefeed.NewReceiver(slog.Default()), position, func(nodefeed.Update) error { return synced }); !errors.Is(err, synced) {
		return err
	}
	return nil
}

// streamTransport adapts a client to net/http, for the request of the node feed.
type streamTransport struct {
	client *client
	onOpen func()
}

func (t streamTransport) follow(ctx context.Context, feed *nodefeed.Receiver, position *nodefeed.Position, apply func(nodefeed.Update) error) error {
	api, err := rest.NewRESTClient(&url.URL{Scheme: "https", Host: "kubernetes"}, "", rest.ClientContentConfig{}, nil, &http.Client{Transport: t})
	if err != nil {
		return err
	}
	return feed.Follow(ctx, api, position, apply)
}

// RoundTrip returns an error status as an error.
func (t streamTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	body, writer := io.Pipe()
	result := make(chan error, 2)
	t.client.send(r.Context(), request{method: r.Method, path: r.URL.RequestURI(), header: r.Header, upload: r.Body}, receiver{
		onHeader: func() { result <- nil },
		onData:   func(b []byte) { _, _ = writer.Write(b) }, // It fails only if the caller has closed the body.
		onEnd: func(err error) {
			writer.CloseWithError(err)
			result <- err
		},
	})
	if err := <-result; err != nil {
		return nil, err
	}
	t.onOpen()
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: body, ContentLength: -1, Request: r}, nil
}
