package bulkconn

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

func TestProperty_BodyArrivesWholeOrTheRequestFails(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			_, _ = w.Write(body)
		}
	}))
	defer server.Close()
	config := server.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	config.ServerName = "example.com"
	client := &http.Client{Transport: &http.Transport{DialTLSContext: WithLargeWrites(func(ctx context.Context, _, address string) (net.Conn, error) {
		return DialTLS(ctx, address, config)
	})}}
	defer client.CloseIdleConnections()
	property.Check(t, 50, func(rt *rapid.T) {
		want := make([]byte, max(1, rapid.IntRange(0, 3).Draw(rt, "writes")*writeBytes+rapid.IntRange(-20000, 20000).Draw(rt, "rest")))
		_, _ = rand.NewChaCha8([32]byte{}).Read(want)
		body, fails := iotest.HalfReader(bytes.NewReader(want)), rapid.Bool().Draw(rt, "fails")
		if fails {
			body = io.MultiReader(io.LimitReader(body, int64(len(want)-1)), iotest.ErrReader(io.ErrUnexpectedEOF))
		}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server.URL, body)
		if err != nil {
			rt.Fatal(err)
		}
		request.ContentLength = int64(len(want))
		response, err := client.Do(request)
		if (err != nil) != fails {
			rt.Fatalf("got the error %v, want one: %v", err, fails)
		}
		if fails {
			return
		}
		defer response.Body.Close()
		if got, err := io.ReadAll(response.Body); err != nil || !bytes.Equal(got, want) {
			rt.Fatalf("got %d bytes and the error %v, want the %d that were sent", len(got), err, len(want))
		}
	})
}
