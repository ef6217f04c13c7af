package hostapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// Handler is a row with the code that serves it. A feature lists its handlers in a method Routes.
type Handler struct {
	Spec
	http.Handler
}

// Handle binds a function to a row. A malformed request gets status 400 and does not reach the function.
func Handle[Request, Response any](route Route[Request, Response], serve func(context.Context, Request) (Response, error)) Handler {
	return HandleRaw(route, func(w http.ResponseWriter, r *http.Request) {
		request, err := route.Decode(r)
		if err != nil {
			route.Errors.Write(w, err)
			return
		}
		ctx := r.Context()
		if route.Timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, route.Timeout)
			defer cancel()
		}
		response, err := serve(ctx, request)
		if err != nil {
			route.Errors.Write(w, err)
			return
		}
		writeJSON(w, http.StatusOK, response)
	})
}

// NoRequest adapts a function without a request to Handle.
func NoRequest[Response any](serve func(context.Context) (Response, error)) func(context.Context, None) (Response, error) {
	return func(ctx context.Context, _ None) (Response, error) { return serve(ctx) }
}

// NoResponse adapts a function without a response to Handle.
func NoResponse[Request any](serve func(context.Context, Request) error) func(context.Context, Request) (None, error) {
	return func(ctx context.Context, request Request) (None, error) { return None{}, serve(ctx, request) }
}

// HandleRaw binds a function that streams a body or needs the headers. It can use route.Decode and route.Errors.Write.
func HandleRaw[Request, Response any](route Route[Request, Response], serve http.HandlerFunc) Handler {
	return Handler{route.Spec, serve}
}

// Decode reads a request. Its error has status 400.
func (route Route[Request, Response]) Decode(r *http.Request) (request Request, err error) {
	if hasJSONBody[Request]() {
		err = decodeFirstValue(http.MaxBytesReader(nil, r.Body, route.MaxRequestBytes), route.MaxRequestBytes, &request)
		if route.OptionalBody && errors.Is(err, io.EOF) {
			return request, nil
		}
	} else {
		err = decodeParameters(r, &request)
	}
	if err != nil {
		return request, WithStatus(http.StatusBadRequest, fmt.Errorf("read request: %w", err))
	}
	return request, nil
}

func writeJSON(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // Writing fails only if the client has disconnected.
}

// Middleware wraps a handler in a check or a record that depends on its row.
type Middleware func(Handler) http.Handler

// NewMux serves those of the handlers that belong on a listener. The last middleware is the outermost.
func NewMux(listener Listener, handlers []Handler, middleware ...Middleware) *http.ServeMux {
	mux := http.NewServeMux()
	for _, h := range withDryRuns(handlers) {
		if h.Listener&listener == 0 {
			continue
		}
		for _, wrap := range middleware {
			h.Handler = wrap(h)
		}
		mux.Handle(h.Pattern(), h.Handler)
	}
	return mux
}
