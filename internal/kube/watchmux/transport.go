package watchmux

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
)

// Wrap returns a transport that lets the watches of informers move to a session. Such a watch outlasts its timeoutSeconds.
func (d *Demux) Wrap(next http.RoundTripper) http.RoundTripper { return transport{d, next} }

type transport struct {
	demux *Demux
	next  http.RoundTripper
}

func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	var w *Watch
	if query := r.URL.RawQuery; strings.Contains(query, "watch=true") && strings.Contains(query, "allowWatchBookmarks=true") {
		w = t.demux.NewWatch()
	}
	if w == nil {
		return t.next.RoundTrip(r)
	}
	r = r.Clone(r.Context())
	r.Header.Set(WatchHeader, w.ID())
	response, err := t.next.RoundTrip(r)
	if err != nil {
		w.Close()
		return nil, err
	}
	response.Body = &joinedBody{response: response, first: response.Body, rest: w, unregister: context.AfterFunc(r.Context(), w.Close)}
	return response, nil
}

// joinedBody is the body of a response, followed by what arrives on the session.
type joinedBody struct {
	response   *http.Response
	first      io.ReadCloser
	rest       *Watch
	moved      bool
	unregister func() bool
}

func (b *joinedBody) Read(p []byte) (int, error) {
	if !b.moved {
		n, err := b.first.Read(p)
		if !errors.Is(err, io.EOF) || b.response.Trailer.Get(SessionTrailer) == "" {
			return n, err
		}
		b.moved = true
		b.rest.MovedTo(b.response.Trailer.Get(SessionTrailer))
		if n > 0 {
			return n, nil
		}
	}
	return b.rest.Read(p)
}

func (b *joinedBody) Close() error {
	b.unregister()
	b.rest.Close()
	return b.first.Close()
}
