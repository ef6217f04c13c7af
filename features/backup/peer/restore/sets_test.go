package restore

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

const testStallTimeout = 100 * time.Millisecond

// withStream opens a stream whose contents come from write, with each version of HTTP.
func withStream(t *testing.T, write func(io.Writer) error, test func(t *testing.T, stream io.Reader, ended <-chan error)) {
	for name, http2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		t.Run(name, func(t *testing.T) {
			m := &Manager{stallTimeout: testStallTimeout, otherLeader: func(time.Duration) (hostapi.Target, string) { return nil, "" }}
			ended := make(chan error, 1)
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				serveStream(m, sitebackup.FileRoute, w, r, func(_ sitebackup.FileQuery, out io.Writer) error {
					err := write(out)
					ended <- err
					return err
				})
			}))
			server.EnableHTTP2 = http2
			server.StartTLS()
			defer server.Close()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			stream, err := sitebackup.OpenStream(ctx, hostapi.Endpoint{Client: server.Client(), URL: server.URL}, sitebackup.FileRoute, sitebackup.FileQuery{})
			if err != nil {
				t.Fatal(err)
			}
			defer stream.Close()
			test(t, stream, ended)
		})
	}
}

func TestServeStream_EndsIfTheClientStopsReading(t *testing.T) {
	endless := func(w io.Writer) error {
		for block := make([]byte, 32<<10); ; {
			if _, err := w.Write(block); err != nil {
				return err
			}
		}
	}
	withStream(t, endless, func(t *testing.T, stream io.Reader, ended <-chan error) {
		select {
		case err := <-ended:
			if err == nil {
				t.Error("got no error from the stream's writer, want one")
			}
		case <-time.After(time.Minute):
			t.Fatal("got a stream that still waits for its client, want it to end")
		}
		if _, err := io.Copy(io.Discard, stream); err == nil {
			t.Error("got a regular end of the stream, want an error")
		}
	})
}

func TestServeStream_WaitsForASlowDestination(t *testing.T) {
	slow := func(w io.Writer) error {
		if _, err := io.WriteString(w, "first "); err != nil {
			return err
		}
		time.Sleep(3 * testStallTimeout)
		_, err := io.WriteString(w, "second")
		return err
	}
	withStream(t, slow, func(t *testing.T, stream io.Reader, _ <-chan error) {
		if got, err := io.ReadAll(stream); err != nil || string(got) != "first second" {
			t.Errorf("got %q and %v, want both parts", got, err)
		}
	})
}
