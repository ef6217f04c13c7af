package nodefeed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// WriteKind is a kind of API request that a session can carry, and the kind of its frame.
type WriteKind byte

// The value of these frames is an ID that the node chooses. The payload is the namespace followed by the request's body,
// and the bucket is the length of the namespace.
const (
	UpdateLease WriteKind = 'L'
	CreateEvent WriteKind = 'V'
)

const (
	// frameResult answers the write whose ID is its value. The bucket is Retry-After in seconds. The payload has the HTTP
	// status (2 bytes), the peer's Unix time (8) and the response's body.
	frameResult       = 'A'
	resultHeaderBytes = 10

	// maxOpenWrites is the number of unanswered writes that a session may have.
	maxOpenWrites = 8
	maxWriteBytes = 16 << 10
)

// Write is an API request whose body is an object in Kubernetes' protobuf encoding.
type Write struct {
	Kind      WriteKind
	Namespace string
	Body      []byte
}

// NewWrite returns false unless a session can carry the request. uri includes the query.
func NewWrite(method, uri, contentType string, body []byte) (Write, bool) {
	if contentType != runtime.ContentTypeProtobuf || len(body) > maxWriteBytes || strings.Contains(uri, "?") {
		return Write{}, false
	}
	if method == http.MethodPut && strings.HasPrefix(uri, "/apis/coordination.k8s.io/v1/namespaces/"+v1.NamespaceNodeLease+"/leases/") {
		return Write{UpdateLease, v1.NamespaceNodeLease, body}, true
	}
	rest, namespaced := strings.CutPrefix(uri, "/api/v1/namespaces/")
	namespace, resource, _ := strings.Cut(rest, "/")
	return Write{CreateEvent, namespace, body}, method == http.MethodPost && namespaced && resource == "events" && len(namespace) <= math.MaxUint8
}

func (w Write) frame(id uint64) Frame {
	return Frame{Kind: byte(w.Kind), Bucket: byte(len(w.Namespace)), Value: id, Payload: append([]byte(w.Namespace), w.Body...)}
}

func parseWrite(f Frame) (Write, error) {
	if size := len(f.Payload) - int(f.Bucket); size < 0 || size > maxWriteBytes {
		return Write{}, errors.New("a write has an invalid length")
	}
	return Write{WriteKind(f.Kind), string(f.Payload[:f.Bucket]), f.Payload[f.Bucket:]}, nil
}

// WriteResult is the response to a Write. The zero value declines it.
type WriteResult struct {
	Status            int
	RetryAfterSeconds uint8
	Date              time.Time
	Body              []byte // the object or a Status, in Kubernetes' protobuf encoding
}

// Declined reports whether the client must send an ordinary request instead.
func (r WriteResult) Declined() bool { return r.Status == 0 }

func (r WriteResult) frame(id uint64) Frame {
	payload := binary.BigEndian.AppendUint16(make([]byte, 0, resultHeaderBytes+len(r.Body)), uint16(r.Status))
	payload = binary.BigEndian.AppendUint64(payload, uint64(r.Date.Unix()))
	return Frame{Kind: frameResult, Bucket: r.RetryAfterSeconds, Value: id, Payload: append(payload, r.Body...)}
}

func parseResult(f Frame) (WriteResult, error) {
	if len(f.Payload) < resultHeaderBytes {
		return WriteResult{}, errors.New("the result of a write is truncated")
	}
	return WriteResult{Status: int(binary.BigEndian.Uint16(f.Payload)), RetryAfterSeconds: f.Bucket,
		Date: time.Unix(int64(binary.BigEndian.Uint64(f.Payload[2:])), 0), Body: f.Payload[resultHeaderBytes:]}, nil
}

// WriteTransport offers each request that is a Write to Send. Declined writes and all other requests go to Next.
type WriteTransport struct {
	Send func(*http.Request, Write) (WriteResult, error)
	Next http.RoundTripper
}

// RoundTrip implements http.RoundTripper.
func (t WriteTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	write, ok := writeOf(r)
	if !ok {
		return t.Next.RoundTrip(r)
	}
	result, err := t.Send(r, write)
	if err == nil && result.Declined() {
		return t.Next.RoundTrip(r)
	}
	_ = r.Body.Close() // It is in memory.
	if err != nil {
		return nil, err
	}
	header := http.Header{"Content-Type": {runtime.ContentTypeProtobuf}, "Date": {result.Date.UTC().Format(http.TimeFormat)}}
	if result.RetryAfterSeconds > 0 {
		header.Set("Retry-After", strconv.Itoa(int(result.RetryAfterSeconds)))
	}
	return &http.Response{StatusCode: result.Status, Header: header, Request: r,
		Body: io.NopCloser(bytes.NewReader(result.Body)), ContentLength: int64(len(result.Body))}, nil
}

// WrappedRoundTripper lets client-go reach the transport below.
func (t WriteTransport) WrappedRoundTripper() http.RoundTripper { return t.Next }

// writeOf leaves the request's body unread.
func writeOf(r *http.Request) (Write, bool) {
	if r.GetBody == nil || r.ContentLength <= 0 || r.ContentLength > maxWriteBytes || r.Header.Get("Impersonate-User") != "" {
		return Write{}, false
	}
	write, ok := NewWrite(r.Method, r.URL.RequestURI(), r.Header.Get("Content-Type"), nil)
	if !ok {
		return Write{}, false
	}
	body, err := r.GetBody()
	if err != nil {
		return Write{}, false
	}
	defer body.Close()
	write.Body = make([]byte, r.ContentLength)
	_, err = io.ReadFull(body, write.Body)
	return write, err == nil
}
