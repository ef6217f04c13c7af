package etcdapi

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/gorilla/websocket"
	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// gatewayLimits returns the limits for one JSON message. They leave room for the base64 of the largest gRPC message.
func gatewayLimits(maxRequestBytes int) inputlimit.Limits {
	limits := inputlimit.Request
	limits.Bytes, limits.NextStep = 2*(maxRequestBytes+requestOverhead), "send a smaller request"
	return limits
}

// messageReader bounds each message of a stream that has no bound as a whole.
type messageReader struct {
	io.Reader
	limits inputlimit.Limits
	size   atomic.Int64 // read since the last message ended
}

func (r *messageReader) Read(p []byte) (int, error) {
	const readAhead = 64 << 10 // also covers the headers of websocket frames
	if err := r.limits.CheckSize(r.size.Load() - readAhead); err != nil {
		return 0, err
	}
	n, err := r.Reader.Read(p[:min(len(p), readAhead)])
	r.size.Add(int64(n))
	return n, err
}

func (r *messageReader) endMessage() { r.size.Store(0) }

// limitedMarshaler applies limits to each message that it decodes.
type limitedMarshaler struct {
	*runtime.JSONPb
	limits inputlimit.Limits
}

func (m limitedMarshaler) NewDecoder(body io.Reader) runtime.Decoder {
	messages := &messageReader{Reader: body, limits: m.limits}
	decoder := json.NewDecoder(messages)
	return runtime.DecoderFunc(func(into any) error {
		var text json.RawMessage
		if err := decoder.Decode(&text); err != nil {
			return err
		}
		messages.endMessage()
		if err := m.limits.CheckJSON(text); err != nil {
			return err
		}
		return m.Unmarshal(text, into)
	})
}

type websocketReaderKey struct{}

// limitWebsocketMessages closes a websocket whose message is too large. The proxy reads each message into memory before
// it passes it on, and has no limit. The proxy must call endWebsocketMessages on its inner request.
func limitWebsocketMessages(proxy http.Handler, limits inputlimit.Limits) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if websocket.IsWebSocketUpgrade(r) {
			messages := &messageReader{limits: limits}
			w, r = limitedHijacker{w, messages}, r.WithContext(context.WithValue(r.Context(), websocketReaderKey{}, messages))
		}
		proxy.ServeHTTP(w, r)
	})
}

// endWebsocketMessages makes the arrival of data in the inner request's body count as the end of a message.
func endWebsocketMessages(inner *http.Request) {
	if messages, ok := inner.Context().Value(websocketReaderKey{}).(*messageReader); ok {
		inner.Body = websocketBody{inner.Body, messages}
	}
}

type websocketBody struct {
	io.ReadCloser
	messages *messageReader
}

func (b websocketBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.messages.endMessage()
	return n, err
}

type limitedHijacker struct {
	http.ResponseWriter
	messages *messageReader
}

func (h limitedHijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(h.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	h.messages.Reader = conn
	return limitedConn{conn, h.messages}, buffered, nil
}

type limitedConn struct {
	net.Conn
	messages *messageReader
}

func (c limitedConn) Read(p []byte) (int, error) { return c.messages.Read(p) }
