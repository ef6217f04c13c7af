package hostapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
)

var (
	// ErrUnsupported means that the host does not have the route, because it runs kubelet or the route is newer than its daemon.
	ErrUnsupported = errors.New("the host's daemon does not have this feature")
	// ErrUnreachable means that no response arrived. The host may still have received the request.
	ErrUnreachable = errors.New("the host did not respond")
)

// StatusError is an error response. A handler returns one to choose the status, and a caller receives one.
type StatusError struct {
	Code    int
	Message string
}

func (e *StatusError) Error() string { return e.Message }

// WithStatus makes a handler answer with an HTTP status. The handler must return the result without wrapping it.
func WithStatus(code int, err error) error { return &StatusError{Code: code, Message: err.Error()} }

// ErrorFormat says how a route reports errors. New routes use the zero value: status 503 with {"error": "..."}.
type ErrorFormat struct {
	PlainText bool
	// Status chooses the status of an error that has none.
	Status func(error) int
	// UsesNotFound is set if the handler can answer with status 404, which otherwise means ErrUnsupported.
	UsesNotFound bool
}

// TextConflict reports errors as plain text with status 409.
var TextConflict = ErrorFormat{PlainText: true, Status: func(error) int { return http.StatusConflict }}

type errorBody struct {
	Error string `json:"error"`
}

// Write answers a request with an error.
func (f ErrorFormat) Write(w http.ResponseWriter, err error) {
	code := http.StatusServiceUnavailable
	// A wrapped StatusError is the answer of another host, whose status does not describe this request.
	if status, ok := err.(*StatusError); ok {
		code = status.Code
	} else if f.Status != nil {
		code = f.Status(err)
	}
	if f.PlainText {
		http.Error(w, err.Error(), code)
		return
	}
	writeJSON(w, code, errorBody{err.Error()})
}

// readError returns the error in a response whose status is not 2xx.
func (s Spec) readError(response *http.Response) error {
	// A peer's error can list thousands of hosts. A peer keeps the errors of all nodes, so those must be short.
	limit := int64(4 << 10)
	if s.Listener&(AdminSocket|PeerAPI) != 0 {
		limit = 8 << 20
	}
	body, _ := io.ReadAll(io.LimitReader(response.Body, limit)) // A partial message is still useful.
	code, text := response.StatusCode, string(bytes.TrimSpace(body))
	var decoded errorBody
	switch {
	case json.Unmarshal(body, &decoded) == nil && decoded.Error != "":
		text = decoded.Error
	case code == http.StatusMethodNotAllowed, code == http.StatusNotFound && (!s.Errors.UsesNotFound || text == "404 page not found"):
		return ErrUnsupported
	case !s.Errors.PlainText || text == "":
		text = fmt.Sprintf("%.4096s (HTTP status %d)", text, code)
	}
	// The wrapper keeps a handler that returns this error from answering with the other host's status.
	return fmt.Errorf("%w", &StatusError{Code: code, Message: text})
}
