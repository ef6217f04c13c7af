package etcdapi

import (
	"encoding/base64"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

func TestGateway_LimitsEachMessage(t *testing.T) {
	addr, conf := serveFront(t, newRig(t, nil), true)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: conf}}
	defer client.CloseIdleConnections()
	post := func(path, body string) error {
		response, err := client.Post("https://"+addr+path, "application/json", strings.NewReader(body))
		if err != nil {
			return fmt.Errorf("refused: %w", err) // The server may close the connection before it has read the request.
		}
		defer response.Body.Close()
		answer, err := io.ReadAll(response.Body)
		if err != nil || response.StatusCode != http.StatusOK {
			return fmt.Errorf("refused: %s", answer)
		}
		return nil
	}
	put := func(size int) string {
		return `{"key":"aw==","value":"` + base64.StdEncoding.EncodeToString(make([]byte, size)) + `"}`
	}
	if err := post("/v3/kv/put", put(DefaultMaxRequestBytes-100)); err != nil {
		t.Errorf("the largest value: got %v, want no error", err)
	}
	large := put(48 << 20)
	testalloc.WantRefusal(t, "refused", 48, func() error { return post("/v3/kv/put", large) })
	many := `{"success":[` + strings.Repeat("{},", 1_000_000) + "{}]}"
	testalloc.WantRefusal(t, "keys and values", 48, func() error { return post("/v3/kv/txn", many) })
}

func TestGateway_LimitsEachWebsocketMessage(t *testing.T) {
	addr, conf := serveFront(t, newRig(t, nil), true)
	dialer := websocket.Dialer{TLSClientConfig: conf, HandshakeTimeout: patience}
	ws, _, err := dialer.DialContext(testContext(t), "wss://"+addr+"/v3/watch", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer ws.Close()
	if err := ws.SetReadDeadline(time.Now().Add(patience)); err != nil {
		t.Fatal(err)
	}
	watch := func(padding int) []byte {
		return []byte(`{"create_request":{"key":"aw=="},"unknown":"` + strings.Repeat("x", padding) + `"}`)
	}
	exchange := func(message []byte) error {
		if err := ws.WriteMessage(websocket.TextMessage, message); err != nil {
			return fmt.Errorf("closed: %w", err)
		}
		if _, _, err := ws.ReadMessage(); err != nil {
			return fmt.Errorf("closed: %w", err)
		}
		return nil
	}
	for i := range 3 { // Together these are past the limit of one message.
		if err := exchange(watch(3 << 20)); err != nil {
			t.Fatalf("message %d: got %v, want an answer", i, err)
		}
	}
	large := watch(64 << 20)
	testalloc.WantRefusal(t, "closed", 48, func() error { return exchange(large) })
}

func TestWebsocketLog_OmitsMessages(t *testing.T) {
	var out strings.Builder
	log := websocketLog{slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelDebug}))}
	log.Debugln("[read] read payload:", `{"password":"secret"}`)
	if out.Len() > 0 {
		t.Errorf("got the log %q, want none", out.String())
	}
}
