package apiserver

import (
	"bytes"
	"io"
	"net/http"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/endpoints/handlers/responsewriters"
	"k8s.io/apiserver/pkg/endpoints/request"
	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/internal/heap"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

// limitRequestBodies refuses YAML and JSON that is past the input limits, before any handler decodes it. Upstream limits
// only the size, and YAML aliases can expand a small body to gigabytes.
func limitRequestBodies(front *genericapiserver.Config) {
	inside(front, queueLargeBodies(front, heap.MemoryCapacity())) // First, because the check reads the whole body.
	inside(front, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			check := bodyCheckFor(r, front.LongRunningFunc)
			if check == nil {
				next.ServeHTTP(w, r)
				return
			}
			// The handler reports a body that is too large or cannot be read. An aggregated API may accept a larger one.
			if body, complete := peekBody(r, front.MaxRequestBodyBytes); complete {
				if err := check(body); err != nil {
					responsewriters.ErrorNegotiated(apierrors.NewRequestEntityTooLargeError(err.Error()), front.Serializer, schema.GroupVersion{}, w, r)
					return
				}
			}
			next.ServeHTTP(w, r)
		})
	})
}

// bodyCheckFor returns nil for a request whose body is not decoded as YAML or JSON, such as one that is proxied to a pod.
func bodyCheckFor(r *http.Request, longRunning request.LongRunningRequestCheck) func([]byte) error {
	if r.ContentLength == 0 || r.Method == http.MethodGet {
		return nil
	}
	info, ok := request.RequestInfoFrom(r.Context())
	if !ok || !info.IsResourceRequest || longRunning(r, info) {
		return nil
	}
	// Handlers parse the header in several ways, so this errs on the side of checking.
	switch contentType := strings.ToLower(r.Header.Get("Content-Type")); {
	case strings.Contains(contentType, "yaml"):
		return inputlimit.Request.CheckYAML
	case contentType == "", strings.Contains(contentType, "json"):
		return inputlimit.Request.CheckJSON
	}
	return nil
}

// peekBody returns the body, and whether it was read to its end within maxBytes. The next reader of r.Body gets the
// same bytes and the same error.
func peekBody(r *http.Request, maxBytes int64) (body []byte, complete bool) {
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
