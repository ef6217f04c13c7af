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

	"github.com/tripod-cluster/tripod/pki"
)

// renewal is how often a node of a swarm renews its Lease: as noded does.
const renewal = 20 * time.Second

// Swarm plays nodes one by one, where Kubelets plays all at once. Each has its certificate, its connection and the watches of
// a kubelet: its Node and its pods, Services, CSI drivers, runtime classes, and the ConfigMap that its pods mount. It reports
// each pod running, and goes to another peer when its own fails.
type Swarm struct {
	Open     atomic.Int64 // watches
	Resumed  atomic.Int64 // that went on at another peer where they were
	Relisted atomic.Int64 // that had to begin anew
	Running  atomic.Int64 // pods

	plane  *Plane
	ctx    context.Context
	wg     sync.WaitGroup
	status []byte
	nodes  int
}

// WatchesOfNode is how many a node of a swarm has when it has pods.
const WatchesOfNode = 6

// Swarm has no nodes yet. It ends with the test.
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

// Grow makes nodes and plays them, until there are n.
func (s *Swarm) Grow(t testing.TB, n int) {
	t.Helper()
	s.plane.Grow(t, n)
	ca, err := s.plane.hosts[0].pki.Authority()
	must(t, err)
	trust, err := rest.TLSConfigFor(rest.AnonymousClientConfig(s.plane.Config(t)))
	must(t, err)
	first := s.nodes
	Each(t, n-first, func(ctx context.Context, i int) error {
		h := &hollow{Swarm: s, number: first + i, name: NodeName(first + i), seen: map[string]bool{}}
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
		h.peer.Store(int64(h.number))
		return h.begin(ctx)
	})
	s.nodes = n
}

// hollow is a node of a swarm.
type hollow struct {
	*Swarm
	number int
	name   string
	client *http.Client
	peer   atomic.Int64    // that it asks, for Spread
	seen   map[string]bool // pods; of the goroutine that watches them
	lease  string          // its resource version
	unsure bool            // of that
}

func (h *hollow) begin(ctx context.Context) error {
	if err := h.renew(ctx); err != nil {
		return err
	}
	for _, path := range []string{"/api/v1/nodes?fieldSelector=metadata.name=" + h.name + "&", "/api/v1/services?", "/apis/storage.k8s.io/v1/csidrivers?", "/apis/node.k8s.io/v1/runtimeclasses?"} {
		h.wg.Go(func() { h.follow(path, nil) })
	}
	h.wg.Go(func() { h.follow("/api/v1/pods?fieldSelector=spec.nodeName="+h.name+"&", h.run) })
	h.wg.Go(func() {
		defer h.client.CloseIdleConnections()
		for wait := rand.N(renewal); h.pause(wait); wait = renewal {
			_ = h.renew(h.ctx) // the next one is in time, too
		}
	})
	return nil
}

func (h *hollow) pause(d time.Duration) bool {
	select {
	case <-h.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// ask asks the node's peer, and takes another for the next time if that does not answer. An answer has to be closed.
func (h *hollow) ask(ctx context.Context, method, path, contentType string, body []byte) (*http.Response, error) {
	peer := h.peer.Load()
	req, err := http.NewRequestWithContext(ctx, method, h.plane.Spread(int(peer))+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", runtime.ContentTypeProtobuf)
	req.Header.Set("Content-Type", contentType)
	resp, err := h.client.Do(req)
	if err != nil {
		h.peer.CompareAndSwap(peer, peer+1+int64(h.number/h.plane.Peers()%2))
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		b, _ := io.ReadAll(io.LimitReader(resp.Body, 500)) // it is an error already
		return nil, fmt.Errorf("%s %s: %s: %q", method, path, resp.Status, b)
	}
	return resp, nil
}

func (h *hollow) write(ctx context.Context, method, path, contentType string, body []byte) error {
	resp, err := h.ask(ctx, method, path, contentType, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// renew makes the Lease if there is none, and reads it first if the last try failed.
func (h *hollow) renew(ctx context.Context) error {
	path := "/apis/coordination.k8s.io/v1/namespaces/" + corev1.NamespaceNodeLease + "/leases/" + h.name
	ask := func(method string, body []byte) error {
		h.unsure = true
		resp, err := h.ask(ctx, method, path, runtime.ContentTypeProtobuf, body)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		b, err := io.ReadAll(resp.Body)
		if err != nil {
			return err
		}
		m, err := metadata(b)
		if err == nil {
			h.lease, h.unsure = m.ResourceVersion, false
		}
		return err
	}
	if h.unsure {
		if err := ask(http.MethodGet, nil); err != nil {
			return err
		}
	}
	l := lease(h.name, metav1.NowMicro())
	l.ResourceVersion = h.lease
	body, err := envelope("coordination.k8s.io/v1", "Lease", l)
	if err != nil {
		return err
	}
	return ask(http.MethodPut, body)
}

const magic = "k8s\x00"

// envelope is an object in protobuf, as the API takes and stores it.
func envelope(apiVersion, kind string, o interface{ Marshal() ([]byte, error) }) ([]byte, error) {
	raw, err := o.Marshal()
	if err != nil {
		return nil, err
	}
	b, err := (&runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: apiVersion, Kind: kind}, Raw: raw}).Marshal()
	return append([]byte(magic), b...), err
}

// metadata decodes no more of an object in protobuf, to leave the processors to what is measured.
func metadata(object []byte) (*metav1.ObjectMeta, error) {
	var outer runtime.Unknown
	if err := outer.Unmarshal(bytes.TrimPrefix(object, []byte(magic))); err != nil {
		return nil, err
	}
	var o metav1.PartialObjectMetadata
	return &o.ObjectMeta, o.Unmarshal(outer.Raw)
}

// run reports a pod that it has not seen before.
func (h *hollow) run(pod *metav1.ObjectMeta) {
	if h.seen[pod.Name] {
		return
	}
	if h.seen[pod.Name] = true; len(h.seen) == 1 {
		h.wg.Go(func() {
			h.follow("/api/v1/namespaces/"+pod.Namespace+"/configmaps?fieldSelector=metadata.name=kube-root-ca.crt&", nil)
		})
	}
	path := "/api/v1/namespaces/" + pod.Namespace + "/pods/" + pod.Name + "/status"
	_, runs := pod.Annotations[cloned]
	for !runs && h.write(h.ctx, http.MethodPatch, path, string(types.StrategicMergePatchType), h.status) != nil {
		if !h.pause(time.Second) {
			return
		}
	}
	h.Running.Add(1)
}

var errExpired = errors.New("the watch cannot go on where it was")

// follow keeps a watch open, whose path ends with ? or &. each, if it is not nil, gets what is added or modified.
func (h *hollow) follow(path string, each func(*metav1.ObjectMeta)) {
	version := ""
	// The pauses of client-go's reflector.
	for wait := 800 * time.Millisecond; ; wait = min(2*wait, 30*time.Second) {
		from := "sendInitialEvents=true&resourceVersionMatch=NotOlderThan"
		if version != "" {
			from = "resourceVersion=" + version
		}
		resp, err := h.ask(h.ctx, http.MethodGet, path+"watch=true&allowWatchBookmarks=true&"+from, "", nil)
		if err == nil {
			if version != "" {
				h.Resumed.Add(1)
			}
			h.Open.Add(1)
			err = events(resp.Body, &version, each)
			resp.Body.Close()
			h.Open.Add(-1)
			if wait = 400 * time.Millisecond; errors.Is(err, errExpired) {
				version = ""
				h.Relisted.Add(1)
			}
		}
		if !h.pause(wait + rand.N(wait)) {
			return
		}
	}
}

// events reads a watch until it ends.
func events(body io.Reader, version *string, each func(*metav1.ObjectMeta)) error {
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
			return errExpired
		}
		o, err := metadata(e.Object.Raw)
		if err != nil {
			return err
		}
		if *version != "" || kind == watch.Bookmark { // the state comes in no order
			*version = o.ResourceVersion
		}
		if each != nil && (kind == watch.Added || kind == watch.Modified) {
			each(o)
		}
	}
}
