package hollow

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

func TestEventSplitter_AnyChunkSize(t *testing.T) {
	want := []string{"first", "", strings.Repeat("long", 20), "last"}
	var body []byte
	for _, event := range want {
		body = append(binary.BigEndian.AppendUint32(body, uint32(len(event))), event...)
	}
	for size := 1; size <= len(body); size++ {
		var splitter eventSplitter
		var got []string
		for chunk := range slices.Chunk(bytes.Clone(body), size) {
			splitter.write(chunk, func(event []byte) { got = append(got, string(event)) })
			clear(chunk) // The connection reuses its buffer.
		}
		if !slices.Equal(got, want) {
			t.Fatalf("chunks of %d bytes: got %q, want %q", size, got, want)
		}
	}
}

func TestField_MatchesTheAPITypes(t *testing.T) {
	pod := testpods.NewWorkload(0).Pod(0, 0, 0)
	pod.ResourceVersion, pod.DeletionTimestamp = "7", &pod.CreationTimestamp
	encoded := unwrap(testpods.Encode(pod))
	meta := field(encoded, objectMeta)
	got := fmt.Sprintf("%s %s %s %s %s %t %t", field(meta, metaNamespace), field(meta, metaName), field(meta, metaUID), field(meta, metaResourceVersion),
		field(encoded, objectStatus, podPhase), field(meta, metaDeletionTimestamp) != nil, hasCondition(encoded, podConditionsField, "Ready"))
	if want := fmt.Sprintf("%s %s %s 7 Running true true", pod.Namespace, pod.Name, pod.UID); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	n := (&node{}).object()
	for _, status := range []corev1.ConditionStatus{corev1.ConditionTrue, corev1.ConditionUnknown} {
		n.Status.Conditions[3].Status = status
		if got := hasCondition(unwrap(testpods.Encode(n)), nodeConditionsField, "Ready"); got != (status == corev1.ConditionTrue) {
			t.Errorf("got ready %t for a Node with Ready=%s, want the opposite", got, status)
		}
	}
}

func TestClient_AgainstAnHTTP2Server(t *testing.T) {
	const copies = 300 // The response exceeds the flow control window.
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/echo":
			w.Header().Set("Connection", "close") // The response must survive the GOAWAY frame.
			body, _ := io.ReadAll(r.Body)
			_, _ = w.Write(bytes.Repeat(body, copies))
		case "/stream":
			w.(http.Flusher).Flush()
			<-r.Context().Done()
		default:
			http.NotFound(w, r)
		}
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	c := &client{dialer: newDialer(), servers: []string{server.Listener.Addr().String()}, tls: server.Client().Transport.(*http.Transport).TLSClientConfig,
		pingAfter: func() time.Duration { return 10 * time.Millisecond }, stats: &Stats{}}
	defer c.disconnect()

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	c.send(ctx, get("/stream"), receiver{onHeader: cancel, onEnd: func(err error) { ended <- err }})
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v from a cancelled stream, want %v", err, context.Canceled)
	}
	c.send(t.Context(), get("/stream"), receiver{onHeader: server.CloseClientConnections, onEnd: func(err error) { ended <- err }})
	if err := <-ended; err == nil {
		t.Error("got no error from a stream on a closed connection, want one")
	}
	body := bytes.Repeat([]byte("0123456789"), 4000)
	if got, err := c.call(t.Context(), "", request{method: http.MethodPost, path: "/echo", body: body}); err != nil || !bytes.Equal(got, bytes.Repeat(body, copies)) {
		t.Errorf("got %d bytes and error %v, want %d copies of the request", len(got), err, copies)
	}
	if _, err := c.call(t.Context(), "", get("/missing")); !hasStatus(err, http.StatusNotFound) {
		t.Errorf("got %v, want status 404", err)
	}
}

func TestCompare_ReportsDifferences(t *testing.T) {
	event := func(verb, uri string) string { return fmt.Sprintf("{\"verb\":%q,\"requestURI\":%q}\n", verb, uri) }
	log := event("watch", "/api/v1/nodes?watch=true") + event("watch", "/api/v1/pods?fieldSelector=spec.nodeName%3Dhost1&watch=true") +
		strings.Repeat(event("update", leasesPath+"/host1"), 6)
	got := fmt.Sprint(Noded.Compare(Observation{AuditLog: log, Node: "host1", Namespace: "new", Duration: time.Minute}))
	for difference, want := range map[string]bool{"watch nodes: got 1": true, "watch services: got 0": true, "update leases: got 6": true, "watch pods": false} {
		if strings.Contains(got, difference) != want {
			t.Errorf("got:\n%s\nwant %q reported: %t", got, difference, want)
		}
	}
}

func TestWatcher_JSONEventsInAnyChunkSize(t *testing.T) {
	const event = `{"type":%q,"object":{"metadata":{"resourceVersion":"%d"}}}` + "\n"
	body := fmt.Appendf(nil, event+event+event+event, "ADDED", 3, "BOOKMARK", 7, "MODIFIED", 8, "ERROR", 0)
	for size := 1; size <= len(body); size++ {
		w := &watcher{state: newStreamState(t.Context(), &Stats{}, new(sync.WaitGroup))}
		var splitter eventSplitter
		var got []string
		for chunk := range slices.Chunk(body, size) {
			splitter.writeLines(chunk, func(line []byte) {
				err := w.handleJSON(line)
				got = append(got, fmt.Sprintf("%s:%t", w.version, err == nil))
			})
		}
		if want := []string{":true", "7:true", "8:true", "8:false"}; !slices.Equal(got, want) {
			t.Fatalf("chunks of %d bytes: got %q, want %q", size, got, want)
		}
	}
}

func TestStoreWriter_ReturnsTheRevisionOfEachKey(t *testing.T) {
	const batchSize = 8
	var lastRevision atomic.Int64
	var revisions sync.Map
	w := &storeWriter{ctx: t.Context(), batchSize: batchSize, Store: Store{Write: func(_ context.Context, values map[string][]byte) (int64, error) {
		if len(values) > batchSize {
			return 0, errors.New("the transaction is too large")
		}
		revision := lastRevision.Add(1)
		for key := range values {
			revisions.Store(key, fmt.Sprint(revision))
		}
		return revision, nil
	}}}
	var wg sync.WaitGroup
	for i := range 5*batchSize + 1 {
		wg.Go(func() {
			key := testpods.NodeName(i)
			got, err := w.put(key, "v1", &corev1.Node{})
			if want, _ := revisions.Load(key); err != nil || got != want {
				t.Errorf("%s: got version %s and error %v, want version %v", key, got, err, want)
			}
		})
	}
	wg.Wait()
}
