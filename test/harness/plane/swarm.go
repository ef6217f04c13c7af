package plane

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/pki"
)

// leaseRenewInterval matches noded's Lease renewal interval.
const leaseRenewInterval = 20 * time.Second

// Swarm simulates each node as a separate client, whereas Kubelets simulates all nodes together. Each node has its own
// certificate, connection and kubelet watches: its Node, its pods, Services, CSIDrivers, RuntimeClasses and the
// ConfigMap that its pods mount. It reports each pod as running, and fails over to another peer when its peer fails.
//
// Deprecated: A Swarm omits most of the load of a real node. The benchmarks use test/harness/hollow.
type Swarm struct {
	Open     atomic.Int64 // open watches
	Resumed  atomic.Int64 // watches that resumed from their last resource version
	Relisted atomic.Int64 // watches that had to relist
	Running  atomic.Int64 // running pods

	plane  *Plane
	ctx    context.Context
	wg     sync.WaitGroup
	status []byte
	nodes  int
}

// WatchesOfNode is the number of watches of a simulated node that has pods.
const WatchesOfNode = 6

// Swarm returns a swarm without nodes, which stops when the test ends.
func (p *Plane) Swarm(t testing.TB) *Swarm {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	status, err := running()
	must(t, err)
	s := &Swarm{plane: p, ctx: ctx, status: status}
	t.Cleanup(func() {
		cancel()
		s.wg.Wait()
	})
	return s
}

// Grow creates and simulates nodes until there are n.
func (s *Swarm) Grow(t testing.TB, n int) {
	t.Helper()
	s.plane.Grow(t, n)
	ca, err := s.plane.hosts[0].pki.Authority()
	must(t, err)
	trust, err := rest.TLSConfigFor(rest.AnonymousClientConfig(s.plane.Config(t)))
	must(t, err)
	first := s.nodes
	Each(t, n-first, func(ctx context.Context, i int) error {
		h := &swarmNode{Swarm: s, number: first + i, name: NodeName(first + i), seenPodNames: map[string]bool{}}
		cert, key, err := ca.Issue(pki.Leaf{CommonName: "system:node:" + h.name, Organizations: []string{"system:nodes"}, Client: true}, time.Now())
		if err != nil {
			return err
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			return err
		}
		conf := trust.Clone()
		conf.Certificates = []tls.Certificate{pair}
		h.client = &http.Client{Transport: &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: true, DisableCompression: true, MaxConnsPerHost: 1}}
		h.peerIndex.Store(int64(h.number))
		return h.start(ctx)
	})
	s.nodes = n
}

// swarmNode is one simulated node.
type swarmNode struct {
	*Swarm
	number               int
	name                 string
	client               *http.Client
	peerIndex            atomic.Int64    // the current peer, as an argument for Spread
	seenPodNames         map[string]bool // pod names; used only by the pod watch goroutine
	leaseResourceVersion string          // resource version of the Lease
	leaseStale           bool            // that resource version may be outdated
}

func (h *swarmNode) start(ctx context.Context) error {
	if err := h.renewLease(ctx); err != nil {
		return err
	}
	for _, path := range []string{"/api/v1/nodes?fieldSelector=metadata.name=" + h.name + "&", "/api/v1/services?", "/apis/storage.k8s.io/v1/csidrivers?", "/apis/node.k8s.io/v1/runtimeclasses?"} {
		h.wg.Go(func() { h.keepWatching(path, nil) })
	}
	h.wg.Go(func() { h.keepWatching("/api/v1/pods?fieldSelector=spec.nodeName="+h.name+"&", h.onPod) })
	h.wg.Go(func() {
		defer h.client.CloseIdleConnections()
		for wait := rand.N(leaseRenewInterval); h.sleepUnlessStopped(wait); wait = leaseRenewInterval {
			_ = h.renewLease(h.ctx) // after a failure, the next renewal is still in time
		}
	})
	return nil
}

func (h *swarmNode) sleepUnlessStopped(d time.Duration) bool {
	select {
	case <-h.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// request sends a request to the node's peer. After a connection error, the next request uses another peer. The caller
// must close the response body.
func (h *swarmNode) request(ctx context.Context, method, path, contentType string, body []byte) (*http.Response, error) {
	peer := h.peerIndex.Load()
	req, err := http.NewRequestWithContext(ctx, method, h.plane.Spread(int(peer))+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", runtime.ContentTypeProtobuf)
	req.Header.Set("Content-Type", contentType)
	resp, err := h.client.Do(req)
	if err != nil {
		h.peerIndex.CompareAndSwap(peer, peer+1+int64(h.number/h.plane.Peers()%2))
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		b, _ := io.ReadAll(io.LimitReader(resp.Body, 500)) // it is an error already
		return nil, fmt.Errorf("%s %s: %s: %q", method, path, resp.Status, b)
	}
	return resp, nil
}

func (h *swarmNode) write(ctx context.Context, method, path, contentType string, body []byte) error {
	resp, err := h.request(ctx, method, path, contentType, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// renewLease creates or updates the Lease. It rereads the Lease first if the previous attempt failed.
func (h *swarmNode) renewLease(ctx context.Context) error {
	path := "/apis/coordination.k8s.io/v1/namespaces/" + corev1.NamespaceNodeLease + "/leases/" + h.name
	request := func(method string, body []byte) error {
		h.leaseStale = true
		resp, err := h.request(ctx, method, path, runtime.ContentTypeProtobuf, body)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			return err
		}
		m, err := decodeMetadata(b)
		if err == nil {
			h.leaseResourceVersion, h.leaseStale = m.ResourceVersion, false
		}
		return err
	}
	if h.leaseStale {
		if err := request(http.MethodGet, nil); err != nil {
			return err
		}
	}
	l := lease(h.name, metav1.NowMicro())
	l.ResourceVersion = h.leaseResourceVersion
	body, err := encodeProtobuf("coordination.k8s.io/v1", "Lease", l)
	if err != nil {
		return err
	}
	return request(http.MethodPut, body)
}

const protobufMagic = "k8s\x00"

// encodeProtobuf encodes an object in the protobuf envelope that the API accepts and stores.
func encodeProtobuf(apiVersion, kind string, o interface{ Marshal() ([]byte, error) }) ([]byte, error) {
	raw, err := o.Marshal()
	if err != nil {
		return nil, err
	}
	b, err := (&runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: apiVersion, Kind: kind}, Raw: raw}).Marshal()
	return append([]byte(protobufMagic), b...), err
}

// decodeMetadata decodes only an object's metadata, to leave the CPUs to the system under test.
func decodeMetadata(object []byte) (*metav1.ObjectMeta, error) {
	var outer runtime.Unknown
	if err := outer.Unmarshal(bytes.TrimPrefix(object, []byte(protobufMagic))); err != nil {
		return nil, err
	}
	var o metav1.PartialObjectMetadata
	return &o.ObjectMeta, o.Unmarshal(outer.Raw)
}

// onPod reports a new pod as running.
func (h *swarmNode) onPod(pod *metav1.ObjectMeta) {
	if h.seenPodNames[pod.Name] {
		return
	}
	if h.seenPodNames[pod.Name] = true; len(h.seenPodNames) == 1 {
		h.wg.Go(func() {
			h.keepWatching("/api/v1/namespaces/"+pod.Namespace+"/configmaps?fieldSelector=metadata.name=kube-root-ca.crt&", nil)
		})
	}
	path := "/api/v1/namespaces/" + pod.Namespace + "/pods/" + pod.Name + "/status"
	_, runs := pod.Annotations[clonedAnnotation]
	for !runs && h.write(h.ctx, http.MethodPatch, path, string(types.StrategicMergePatchType), h.status) != nil {
		if !h.sleepUnlessStopped(time.Second) {
			return
		}
	}
	h.Running.Add(1)
}

var errWatchExpired = errors.New("the watch cannot resume from its resource version")

// keepWatching keeps a watch open on path, which must end with ? or &. If each is not nil, it receives added and
// modified objects.
func (h *swarmNode) keepWatching(path string, each func(*metav1.ObjectMeta)) {
	version := ""
	// The backoff matches client-go's reflector.
	for wait := 800 * time.Millisecond; ; wait = min(2*wait, 30*time.Second) {
		from := "sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
		if version != "" {
			from = "resourceVersion=" + version
		}
		resp, err := h.request(h.ctx, http.MethodGet, path+"watch=true&allowWatchBookmarks=true&"+from, "", nil)
		if err == nil {
			if version != "" {
				h.Resumed.Add(1)
			}
			h.Open.Add(1)
			err = readEvents(resp.Body, &version, each)
			resp.Body.Close()
			h.Open.Add(-1)
			if wait = 400 * time.Millisecond; errors.Is(err, errWatchExpired) {
				version = ""
				h.Relisted.Add(1)
			}
		}
		if !h.sleepUnlessStopped(wait + rand.N(wait)) {
			return
		}
	}
}

// readEvents reads a watch until it ends.
func readEvents(body io.Reader, version *string, each func(*metav1.ObjectMeta)) error {
	r := bufio.NewReaderSize(body, 16)
	for {
		var size uint32
		if err := binary.Read(r, binary.BigEndian, &size); err != nil {
			return err
		}
		frame := make([]byte, size)
		if _, err := io.ReadFull(r, frame); err != nil {
			return err
		}
		var e metav1.WatchEvent
		if err := e.Unmarshal(frame); err != nil {
			return err
		}
		kind := watch.EventType(e.Type)
		if kind == watch.Error {
			return errWatchExpired
		}
		o, err := decodeMetadata(e.Object.Raw)
		if err != nil {
			return err
		}
		if *version != "" || kind == watch.Bookmark { // initial events are not ordered by resource version
			*version = o.ResourceVersion
		}
		if each != nil && (kind == watch.Added || kind == watch.Modified) {
			each(o)
		}
	}
}
