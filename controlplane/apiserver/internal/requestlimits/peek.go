package requestlimits

import (
	"bytes"
	"io"
	"net/http"
)

// PeekBody returns the body, and whether it was read to its end within maxBytes. The next reader of r.Body gets the
// same bytes and the same error.
func PeekBody(r *http.Request, maxBytes int64) (body []byte, complete bool) {
	if peeked, ok := r.Body.(peekedBody); ok && peeked.whole != nil {
		return peeked.whole, int64(len(peeked.whole)) <= maxBytes
	}
	const maxPreallocation = 64 << 10 // A client can state a length and then send nothing.
	buffer := bytes.NewBuffer(make([]byte, 0, min(max(r.ContentLength, 0), maxPreallocation)+bytes.MinRead))
	size, err := buffer.ReadFrom(io.LimitReader(r.Body, maxBytes+1))
	body, complete = buffer.Bytes(), err == nil && size <= maxBytes
	again := peekedBody{Reader: buffer, Closer: r.Body}
	switch {
	case err != nil:
		again.Reader = io.MultiReader(buffer, failingReader{err})
	case !complete:
		again.Reader = io.MultiReader(buffer, r.Body)
	default:
		again.whole = body
	}
	r.Body = again
	return body, complete
}

type peekedBody struct {
	io.Reader
	io.Closer
	// whole is set if the body was read to its end, so that the next filter needs no copy of its own.
	whole []byte
}

type failingReader struct{ err error }

func (f failingReader) Read([]byte) (int, error) { return 0, f.err }
