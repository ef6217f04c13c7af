package nodefeed

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/pool"
)

func testNode(i int) *v1.Node {
	name, ip, cidr := fmt.Sprintf("node-%d", i), fmt.Sprintf("10.0.%d.%d", i/256, i%256), fmt.Sprintf("10.%d.%d.0/24", 128+i/256, i%256)
	id := fmt.Sprintf("%x", uint64(i+1)*0x9e3779b97f4a7c15)
	return &v1.Node{
		ObjectMeta: metav1.ObjectMeta{Name: name, UID: types.UID(id), CreationTimestamp: metav1.Unix(1e9, 0),
			Labels:      map[string]string{v1.LabelHostname: name, v1.LabelOSStable: "linux", v1.LabelArchStable: "amd64"},
			Annotations: map[string]string{pool.NodeReportKey: `{"serving":true,"addresses":["` + ip + `"]}`}},
		Spec: v1.NodeSpec{PodCIDR: cidr, PodCIDRs: []string{cidr}},
		Status: v1.NodeStatus{Addresses: []v1.NodeAddress{{Type: v1.NodeInternalIP, Address: ip}}, Images: []v1.ContainerImage{{Names: []string{"web"}}},
			Conditions: []v1.NodeCondition{{Type: v1.NodeReady, Status: v1.ConditionTrue}}},
	}
}

// testPeer is a Server with a store in memory.
type testPeer struct {
	*Server
	stop     context.CancelFunc
	noQuorum atomic.Bool
	denial   atomic.Int32 // if not zero, the status with which the feed is refused
	watches  atomic.Int32 // open ordinary watches

	mu       sync.Mutex
	nodes    map[string]*v1.Node
	revision atomic.Int64
}

func newTestPeer(t testing.TB, nodes int) *testPeer {
	p := &testPeer{nodes: map[string]*v1.Node{}}
	p.Server = NewServer(p, func(r *http.Request) (string, error) {
		if r.UserAgent() == "admin" {
			return "", errors.New("not a node")
		}
		return "node-0", nil
	})
	for i := range nodes {
		p.set(testNode(i))
	}
	p.publisher.publish()
	var ctx context.Context
	ctx, p.stop = context.WithCancel(t.Context())
	go p.Run(ctx)
	return p
}

func (p *testPeer) ReadIndex(context.Context) error {
	if p.noQuorum.Load() {
		return errors.New("no leader")
	}
	return nil
}

func (p *testPeer) Revision() int64 { return p.revision.Load() }

func (p *testPeer) NodeRevisions() (map[string]int64, int64, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := map[string]int64{}
	for name, n := range p.nodes {
		out[name], _ = strconv.ParseInt(n.ResourceVersion, 10, 64)
	}
	return out, p.Revision(), nil
}

// write stores or deletes a Node, and returns a function that delivers the event.
func (p *testPeer) write(n *v1.Node, deleted bool) (deliver func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	n = n.DeepCopy()
	n.ResourceVersion = strconv.FormatInt(p.revision.Add(1), 10)
	if deleted {
		delete(p.nodes, n.Name)
		return func() { p.EventHandler().OnDelete(n) }
	}
	p.nodes[n.Name] = n
	return func() { p.EventHandler().OnUpdate(nil, n) }
}

func (p *testPeer) set(n *v1.Node) { p.write(n, false)() }

func (p *testPeer) stored() map[string]*v1.Node {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.nodes)
}

func (p *testPeer) serveAPI(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	switch status := int(p.denial.Load()); {
	case r.URL.Path == Path && status != 0:
		http.Error(w, "no feed", status)
	case r.URL.Path == Path:
		p.ServeHTTP(w, r)
	case r.URL.Query().Has("watch") && r.URL.Query().Get("timeoutSeconds") != strconv.Itoa(deniedRetrySeconds):
		http.Error(w, "this watch would delay the next attempt at the feed", http.StatusBadRequest)
	case r.URL.Query().Has("watch"):
		p.watches.Add(1)
		defer p.watches.Add(-1)
		fmt.Fprintf(w, `{"type":"BOOKMARK","object":{"kind":"Node","apiVersion":"v1","metadata":{"resourceVersion":"%d"}}}`, p.Revision())
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	default:
		list := v1.NodeList{ListMeta: metav1.ListMeta{ResourceVersion: strconv.FormatInt(p.Revision(), 10)}}
		for _, n := range p.stored() {
			list.Items = append(list.Items, *n)
		}
		_ = json.NewEncoder(w).Encode(list)
	}
}

// connect returns a client of a peer, and a function that cuts its connections and moves it to another peer.
func connect(t *testing.T, first *testPeer) (api typedcore.CoreV1Interface, moveTo func(*testPeer)) {
	var current atomic.Pointer[testPeer]
	current.Store(first)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { current.Load().serveAPI(w, r) }))
	t.Cleanup(server.Close)
	api = typedcore.NewForConfigOrDie(&rest.Config{Host: server.URL, QPS: -1, Transport: &http.Transport{DisableKeepAlives: true}})
	return api, func(p *testPeer) {
		current.Store(p)
		server.CloseClientConnections()
	}
}

// resume connects a replica to a peer for one batch, and returns the number of Nodes in it.
func resume(t *testing.T, r *replica, p *testPeer) (received int, err error) {
	api, _ := connect(t, p)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err = newReceiver().Follow(ctx, api.RESTClient(), &r.position, func(u Update) error {
		r.apply(u)
		received = len(u.set)
		return errFirstBatchRead
	})
	if errors.Is(err, errFirstBatchRead) {
		err = nil
	}
	return received, err
}

func (r *replica) nodes() map[string]*v1.Node {
	out := map[string]*v1.Node{}
	for _, bucket := range r.buckets {
		maps.Copy(out, bucket)
	}
	return out
}

func sameProjections(a, b map[string]*v1.Node) bool {
	return maps.EqualFunc(a, b, func(x, y *v1.Node) bool { return stableProjection(x).String() == stableProjection(y).String() })
}
