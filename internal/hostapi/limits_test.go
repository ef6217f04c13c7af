package hostapi

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/testsupport/testalloc"
)

type limitedMessage struct {
	Items []struct{ A, B, C, D string } `json:"items"`
	Text  string                        `json:"text"`
}

var (
	limitedRoute = Route[limitedMessage, limitedMessage]{Spec{Method: "POST", Path: "/a", MaxRequestBytes: 4 << 20, MaxResponseBytes: 4 << 20}}
	manyItems    = `{"items":[` + strings.Repeat("{},", 1_000_000) + "{}]}"
)

func TestDecode_RefusesTooManyValues(t *testing.T) {
	request := httptest.NewRequest("POST", "/a", strings.NewReader(manyItems))
	testalloc.WantRefusal(t, "keys and values", 32, func() error { _, err := limitedRoute.Decode(request); return err })
}

func TestCall_RefusesMessagesPastALimit(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, manyItems) }))
	defer server.Close()
	call := func(request limitedMessage) error {
		_, err := Call(t.Context(), Endpoint{Client: server.Client(), URL: server.URL}, limitedRoute, request)
		return err
	}
	testalloc.WantRefusal(t, "keys and values", 32, func() error { return call(limitedMessage{}) })
	testalloc.WantRefusal(t, "larger than 4 MiB", 48, func() error { return call(limitedMessage{Text: strings.Repeat("x", 4<<20)}) })
}
