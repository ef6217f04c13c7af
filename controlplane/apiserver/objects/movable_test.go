package objects_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/endpoints/request"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	"k8s.io/kubernetes/pkg/api/legacyscheme"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/objects"
	"github.com/tripod-cluster/tripod/internal/kube/relist"
	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
	"github.com/tripod-cluster/tripod/store"
)

// nodeConnection stands for the HTTP layer and the session between a node and one peer. Frames arrive only with deliver.
type nodeConnection struct {
	demux                watchmux.Demux
	frames, partialLists atomic.Int64

	mu     sync.Mutex
	peer   *objects.Resource
	mux    *watchmux.Mux
	ctx    context.Context
	cancel context.CancelFunc
}

// connect drops the undelivered frames. A nil peer leaves the node disconnected.
func (c *nodeConnection) connect(ctx context.Context, peer *objects.Resource) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mux != nil {
		c.cancel()
		c.mux.Close()
	}
	ctx, c.mux = watchmux.WithMux(ctx)
	c.ctx, c.cancel = context.WithCancel(ctx)
	c.peer = peer
	c.mux.Open(c.demux.OpenSession(), func(b []byte, id uint64, events []byte) []byte {
		return append(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, id), uint32(len(events))), events...)
	})
}

func (c *nodeConnection) deliver() {
	var b bytes.Buffer
	_ = c.mux.Drain(&b) // A Buffer does not fail.
	for b.Len() > 0 {
		id, length := binary.BigEndian.Uint64(b.Next(8)), binary.BigEndian.Uint32(b.Next(4))
		c.demux.Deliver(id, b.Next(int(length)))
		c.frames.Add(1)
	}
}

// RoundTrip serves a watch slowly, so that the connection can break in each of its phases.
func (c *nodeConnection) RoundTrip(r *http.Request) (*http.Response, error) {
	c.mu.Lock()
	peer, mux, connected, query := c.peer, c.mux, c.ctx, r.URL.Query()
	c.mu.Unlock()
	if peer == nil || !query.Has("watch") {
		return nil, errors.New("no peer answers")
	}
	options := podListOptions("", "", 0)
	options.ResourceVersion, options.Predicate.AllowWatchBookmarks = query.Get("resourceVersion"), true
	if query.Has("sendInitialEvents") {
		options.SendInitialEvents = new(true)
	}
	body, pipe := io.Pipe()
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Content-Type": {runtime.ContentTypeJSON}}, Trailer: http.Header{}, Body: body}
	go func() {
		defer pipe.Close()
		ctx, cancel := context.WithTimeout(connected, time.Hour)
		defer cancel()
		defer context.AfterFunc(connected, func() { pipe.CloseWithError(io.ErrUnexpectedEOF) })()
		r, handoff := objects.WithWatchHandoff(relist.Accept(r.WithContext(ctx)), &request.RequestInfo{APIVersion: "v1"})
		for e := range must(peer.Watch(r.Context(), root, options)).ResultChan() {
			if o, ok := e.Object.(runtime.CacheableObject); ok {
				if e.Object = o.GetObject(); fmt.Sprintf("%T", o) == "objects.handoffMarker" {
					_ = o.CacheEncode("", nil, nil) // The marker does not fail.
					continue
				}
			}
			encoded := must(runtime.Encode(legacyscheme.Codecs.LegacyCodec(corev1.SchemeGroupVersion), e.Object))
			if bytes.Contains(encoded, []byte(relist.Annotation)) {
				c.partialLists.Add(1)
			}
			time.Sleep(100 * time.Millisecond)
			_, _ = fmt.Fprintf(pipe, `{"type":%q,"object":%s}`, e.Type, encoded) // The node may have gone.
		}
		if !handoff.Ready() {
			return
		}
		source, ended, _ := handoff.ResumeMovable(pipedResponse{httptest.NewRecorder(), pipe})
		time.Sleep(1500 * time.Millisecond)
		if session, moved := mux.Add(must(strconv.ParseUint(r.Header.Get(watchmux.WatchHeader), 10, 64)), source); moved {
			response.Trailer.Set(watchmux.SessionTrailer, session)
			time.Sleep(time.Second) // Frames overtake the trailer.
			return
		}
		source.Stop()
		<-ended
	}()
	return response, nil
}

func copyStore(t *testing.T, from *store.Snapshot, to *store.Store) {
	var b bytes.Buffer
	must(from.WriteTo(&b))
	if err := to.Restore(&b); err != nil {
		t.Error(err)
	}
}

// The informer must only ever hold states that the cluster had, in their order, and must reach the last one.
func TestMovedWatch_FollowsTheClusterThroughFailures(t *testing.T) {
	var frames, partialLists int64
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r, node := podRig(t), &nodeConnection{}
			synctest.Test(t, func(t *testing.T) {
				r.t = t
				followThroughFailures(t, r, node, rand.New(rand.NewPCG(seed, 0)))
			})
			frames, partialLists = frames+node.frames.Load(), partialLists+node.partialLists.Load()
		})
	}
	if frames == 0 || partialLists == 0 {
		t.Errorf("got %d frames and %d partial lists, want some of both", frames, partialLists)
	}
}

func followThroughFailures(t *testing.T, r *rig, node *nodeConnection, random *rand.Rand) {
	ctx, cancel := context.WithCancel(t.Context())
	defer time.Sleep(time.Minute) // The handlers end their pauses.
	defer cancel()
	defer node.connect(ctx, nil)
	r.config.Led, r.config.Watchable, r.config.Fresh = context.Background, nil, func(context.Context) error { return nil }
	stale := *r
	stale.config.Store, stale.config.Fresh = store.New(store.Options{}), func(context.Context) error { return errors.New("no quorum") }
	peers := []*objects.Resource{r.newResource(), stale.newResource(), nil}
	node.connect(ctx, peers[0])
	api := must(typedcore.NewForConfigAndClient(&rest.Config{Host: "peer.invalid", QPS: -1}, &http.Client{Transport: node.demux.Wrap(node)}))
	informer := relist.NewInformer(api.RESTClient(), "pods", &corev1.Pod{})
	// The default handler compares the test's clock with the real one.
	if err := informer.SetWatchErrorHandler(func(*cache.Reflector, error) {}); err != nil {
		t.Fatal(err)
	}
	go informer.RunWithContext(ctx)

	type versions = map[string]string
	current, backedUp, backup := versions{}, versions{}, r.store.Snapshot()
	allowed := []versions{{}}
	check := func() versions {
		synctest.Wait()
		got := versions{}
		for _, o := range informer.GetStore().List() {
			got[o.(*corev1.Pod).Name] = o.(*corev1.Pod).ResourceVersion
		}
		i := slices.IndexFunc(allowed, func(v versions) bool { return maps.Equal(v, got) })
		if i < 0 {
			t.Fatalf("got %v, want one of %v", got, allowed)
		}
		allowed = allowed[i:]
		return got
	}
	for range 250 {
		switch name, n := fmt.Sprint("p", random.IntN(12)), random.IntN(40); {
		case n < 12:
			current[name] = fmt.Sprint(r.putPod("here", name, "", nil))
		case n < 15:
			r.remove("here/" + name)
			delete(current, name)
		case n < 19:
			node.connect(ctx, peers[random.IntN(5)%3])
		case n < 21:
			r.compact(r.applyRaftRequest(putToOtherResource))
		case n < 23:
			copyStore(t, r.store.Snapshot(), stale.config.Store)
		case n < 25:
			go node.mux.Refresh()
		case n == 25:
			backedUp, backup = maps.Clone(current), r.store.Snapshot()
		case n == 26: // A restore raises the revision, and restarts the peers.
			node.connect(ctx, nil)
			peers[0].Stop()
			peers[1].Stop()
			last := r.store.Revision()
			copyStore(t, backup, r.store)
			for r.applyRaftRequest(putToOtherResource) <= last {
			}
			r.compact(r.store.Revision())
			copyStore(t, r.store.Snapshot(), stale.config.Store)
			current, peers[0], peers[1] = maps.Clone(backedUp), r.newResource(), stale.newResource()
			node.connect(ctx, peers[0])
		default:
			node.deliver()
		}
		allowed = append(allowed, maps.Clone(current))
		time.Sleep(50 * time.Millisecond << random.IntN(11))
		check()
	}
	copyStore(t, r.store.Snapshot(), stale.config.Store)
	node.connect(ctx, peers[0])
	time.Sleep(5 * time.Minute)
	if got := check(); !maps.Equal(got, current) {
		t.Errorf("got %v at the end, want %v", got, current)
	}
}

func TestRelist_OmitsOnlyCachedObjectsOfAnUnfilteredWatch(t *testing.T) {
	r := podRig(t)
	pods := r.newResource()
	r.putPod("here", "old", "a", nil)
	r.putPod("here", "recent", "a", nil)
	all := []string{"ADDED old 2", "ADDED recent 3", "BOOKMARK  3"}
	for _, c := range []struct {
		cached, field string
		want          []string
	}{{"2", "", all[1:]}, {"3", "", all[2:]}, {"4", "", all}, {"text", "", all}, {"3", "spec.nodeName=a", all}} {
		req := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
		req.Header.Set(relist.Header, c.cached)
		options := podListOptions("", c.field, 0)
		options.SendInitialEvents, options.Predicate.AllowWatchBookmarks = new(true), true
		expectWatchEvents(t, startWatch(relist.Accept(req).Context(), t, pods, root, options), c.want...)
	}
}
