package inprocess_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/inprocess"
)

func newClient(ctx context.Context, h http.HandlerFunc) *http.Client {
	t := inprocess.New("inside")
	t.Serve(ctx, h)
	return &http.Client{Transport: t}
}

func post(ctx context.Context, t *testing.T, c *http.Client, body string) (*http.Response, error) {
	t.Helper()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://somewhere/a/b?c=d", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Asked", "yes")
	return c.Do(r)
}

func TestTransport_MatchesNetworkRequest(t *testing.T) {
	type secret struct{}
	large := strings.Repeat("0123456789", 100_000)
	c := newClient(t.Context(), func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Seen", fmt.Sprint(r.Method, " ", r.Host, " ", r.RequestURI, " ", r.Header.Get("Asked"), " ", r.TLS.ServerName, " ", r.Context().Value(secret{})))
		w.WriteHeader(http.StatusTeapot)
		w.Header().Set("Seen", "too late")
		if _, err := io.Copy(w, bufio.NewReader(r.Body)); err != nil {
			t.Error(err)
		}
	})
	resp, err := post(context.WithValue(t.Context(), secret{}, "the caller's"), t, c, large)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if seen := resp.Header.Get("Seen"); err != nil || string(b) != large || resp.StatusCode != http.StatusTeapot || seen != "POST somewhere /a/b?c=d yes inside <nil>" {
		t.Errorf("got %s with %d of %d bytes, %v, and request %q; want 418, the whole body and no context value", resp.Status, len(b), len(large), err, seen)
	}
}

// Whichever side aborts a response, the reader gets an error and the handler returns.
func TestTransport_AbortedResponseReturnsError(t *testing.T) {
	for _, who := range []string{"the caller", "the reader", "the server", "the handler"} {
		synctest.Test(t, func(t *testing.T) {
			serveCtx, stop := context.WithCancel(t.Context())
			defer stop()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			abort := make(chan struct{})
			c := newClient(serveCtx, func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprintln(w, "first")
				w.(http.Flusher).Flush()
				select {
				case <-r.Context().Done():
				case <-abort:
					panic(http.ErrAbortHandler)
				}
			})
			resp, err := post(ctx, t, c, "")
			if err != nil {
				t.Fatal(err)
			}
			lines := bufio.NewReader(resp.Body)
			if line, err := lines.ReadString('\n'); line != "first\n" {
				t.Fatalf("got %q, %v; want the first line", line, err)
			}
			map[string]func(){"the caller": cancel, "the reader": func() { resp.Body.Close() }, "the server": stop, "the handler": func() { close(abort) }}[who]()
			if _, err := io.ReadAll(lines); err == nil || errors.Is(err, context.Canceled) != (who == "the caller") {
				t.Errorf("aborted by %s: got %v, want an error that is context.Canceled only for the caller", who, err)
			}
		})
	}
}

func TestTransport_Backpressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		written := 0
		resp, err := post(t.Context(), t, newClient(t.Context(), func(w http.ResponseWriter, _ *http.Request) {
			for {
				n, err := w.Write(bytes.Repeat([]byte("x"), 1000))
				if written += n; err != nil {
					return
				}
			}
		}), "")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if synctest.Wait(); written > 1<<20 {
			t.Errorf("got %d buffered bytes, want at most 1 MiB", written)
		}
	})
}

func TestTransport_BeforeServeAndAfterStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport, answered := inprocess.New(""), make(chan error, 1)
		send := func() {
			resp, err := post(t.Context(), t, &http.Client{Transport: transport}, "")
			if err == nil {
				resp.Body.Close()
			}
			answered <- err
		}
		go send()
		if synctest.Wait(); len(answered) > 0 {
			t.Fatalf("got %v before Serve, want the request to wait", <-answered)
		}
		serveCtx, stop := context.WithCancel(t.Context())
		transport.Serve(serveCtx, http.NotFoundHandler())
		if err := <-answered; err != nil {
			t.Error(err)
		}
		stop()
		if send(); <-answered == nil {
			t.Error("got a response after the server stopped, want an error")
		}
	})
}
