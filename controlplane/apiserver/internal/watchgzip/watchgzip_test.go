package watchgzip

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"k8s.io/apiserver/pkg/endpoints/responsewriter"
)

const informerQuery = "/pods?watch=true&sendInitialEvents=true&allowWatchBookmarks=true"

// recorder has the interfaces of an HTTP/2 response.
type recorder struct{ *httptest.ResponseRecorder }

func (recorder) CloseNotify() <-chan bool { return nil }

func newRequest(url string, header http.Header) *http.Request {
	r := httptest.NewRequest(http.MethodGet, url, nil)
	r.Header = header
	return r
}

// idleConnection stands for a connection on which nothing more arrives. A real one would block.
type idleConnection struct{ wasRead bool }

func (c *idleConnection) Read([]byte) (int, error) {
	c.wasRead = true
	return 0, io.EOF
}

// decompress fails if a client could not read size bytes until more data arrives.
func decompress(compressed []byte, size int) ([]byte, error) {
	var rest idleConnection
	stream, err := gzip.NewReader(io.MultiReader(bytes.NewReader(compressed), &rest))
	if err != nil {
		return nil, err
	}
	content := make([]byte, size)
	if _, err := io.ReadFull(stream, content); err != nil {
		return nil, err
	}
	if rest.wasRead {
		return nil, errors.New("the client would wait for the next member")
	}
	extra, err := io.ReadAll(stream)
	return append(content, extra...), err
}

// Concurrent watches send equal and different events of all sizes. After each flush, the client must be able to read them.
func TestMiddleware_DeliversEventsAtEachFlush(t *testing.T) {
	handler := Middleware(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received := responsewriter.GetOriginal(w).(recorder).Body
		rng := rand.New(rand.NewPCG(uint64(len(r.Header.Get("Seed"))), 0))
		w.WriteHeader(http.StatusOK)
		for range 300 {
			var want bytes.Buffer
			for range 1 + rng.IntN(3) {
				event := strings.Repeat(fmt.Sprint(rng.IntN(1000), ","), 1<<rng.IntN(16))
				if _, err := io.WriteString(io.MultiWriter(w, &want), event); err != nil {
					t.Error(err)
				}
			}
			w.(http.Flusher).Flush()
			if got, err := decompress(received.Next(received.Len()), want.Len()); err != nil || !bytes.Equal(got, want.Bytes()) {
				t.Errorf("got %.40q and the error %v, want %.40q", got, err, want.Bytes())
				return
			}
		}
		_, _ = io.WriteString(w, "not flushed") // The caller checks that it arrives.
	}))
	var wg sync.WaitGroup
	for i := range 6 {
		wg.Go(func() {
			w := recorder{httptest.NewRecorder()}
			handler.ServeHTTP(w, newRequest(informerQuery, http.Header{"Accept-Encoding": {"gzip"}, "Seed": {strings.Repeat("x", i%2)}}))
			if got, err := decompress(w.Body.Bytes(), len("not flushed")); err != nil || string(got) != "not flushed" {
				t.Errorf("the response ends with %q and the error %v, want the last write", got, err)
			}
			if w.Header().Get("Content-Encoding") != "gzip" || w.Header().Get("Vary") != "Accept-Encoding" {
				t.Errorf("got the header %v, want Content-Encoding and Vary", w.Header())
			}
		})
	}
	wg.Wait()
}

func TestMiddleware_LeavesOtherResponsesAlone(t *testing.T) {
	for name, c := range map[string]struct {
		url    string
		header http.Header
		code   int
	}{
		"error":       {url: informerQuery, header: http.Header{"Accept-Encoding": {"gzip"}}, code: http.StatusForbidden},
		"no gzip":     {url: informerQuery, header: http.Header{}, code: http.StatusOK},
		"WebSocket":   {url: informerQuery, header: http.Header{"Accept-Encoding": {"gzip"}, "Upgrade": {"websocket"}}, code: http.StatusOK},
		"plain watch": {url: "/pods?watch=true", header: http.Header{"Accept-Encoding": {"gzip"}}, code: http.StatusOK},
	} {
		w := recorder{httptest.NewRecorder()}
		Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, "text", c.code)
		})).ServeHTTP(w, newRequest(c.url, c.header))
		if w.Code != c.code || w.Body.String() != "text\n" || w.Header().Get("Content-Encoding") != "" {
			t.Errorf("%s: got status %d, %v and %q, want %d and plain text", name, w.Code, w.Header(), w.Body, c.code)
		}
	}
}
