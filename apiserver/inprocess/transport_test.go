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

	"github.com/tripod-cluster/tripod/apiserver/inprocess"
)

func serving(ctx context.Context, h http.HandlerFunc) *http.Client {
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

func TestTheHandlerGetsWhatAConnectionWouldBring(t *testing.T) {
	type secret struct{}
	large := strings.Repeat("0123456789", 100_000)
	c := serving(t.Context(), func(w http.ResponseWriter, r *http.Request) {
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
		t.Errorf("%s with %d of %d bytes, %v; the handler saw %q", resp.Status, len(b), len(large), err, seen)
	}
}

// TestAnAnswerThatIsCutOffSaysSo, whoever does it; and the handler is told.
func TestAnAnswerThatIsCutOffSaysSo(t *testing.T) {
	for _, who := range []string{"the caller", "the reader", "the server", "the handler"} {
		synctest.Test(t, func(t *testing.T) {
			life, stop := context.WithCancel(t.Context())
			defer stop()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			abort := make(chan struct{})
			c := serving(life, func(w http.ResponseWriter, r *http.Request) {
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
				t.Fatalf("%q, %v", line, err)
			}
			map[string]func(){"the caller": cancel, "the reader": func() { resp.Body.Close() }, "the server": stop, "the handler": func() { close(abort) }}[who]()
			if _, err := io.ReadAll(lines); err == nil || errors.Is(err, context.Canceled) != (who == "the caller") {
				t.Errorf("cut off by %s: %v", who, err)
			}
		})
	}
}

func TestAHandlerWaitsForItsReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		written := 0
		resp, err := post(t.Context(), t, serving(t.Context(), func(w http.ResponseWriter, _ *http.Request) {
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
			t.Errorf("%d bytes wait for a reader", written)
		}
	})
}

func TestRequestsWaitForTheServerAndFailAfterIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		transport, answered := inprocess.New(""), make(chan error, 1)
		ask := func() {
			resp, err := post(t.Context(), t, &http.Client{Transport: transport}, "")
			if err == nil {
				resp.Body.Close()
			}
			answered <- err
		}
		go ask()
		if synctest.Wait(); len(answered) > 0 {
			t.Fatalf("before the server began: %v", <-answered)
		}
		life, stop := context.WithCancel(t.Context())
		transport.Serve(life, http.NotFoundHandler())
		if err := <-answered; err != nil {
			t.Error(err)
		}
		stop()
		if ask(); <-answered == nil {
			t.Error("a server that has stopped answers")
		}
	})
}
