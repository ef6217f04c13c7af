package apiserver_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/kube/relist"
	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// watchingNode is a node whose watches move to its session.
type watchingNode struct {
	*kubernetes.Clientset
	next         http.RoundTripper
	feed         *nodefeed.Receiver
	endSession   context.CancelFunc
	expired      atomic.Bool
	partialLists atomic.Int64
	fullLists    atomic.Int64
}

func newWatchingNode(t *testing.T, name string) *watchingNode {
	n, watches := &watchingNode{feed: nodefeed.NewReceiver(slog.Default())}, &watchmux.Demux{}
	n.feed.CarryWatches(watches)
	cfg := start(t).as(t, "system:node:"+name, "system:nodes")
	cfg.ContentType = runtime.ContentTypeProtobuf
	cfg.Wrap(func(next http.RoundTripper) http.RoundTripper {
		n.next = watches.Wrap(next)
		return n
	})
	n.Clientset = client(t, cfg)
	n.openSession(t)
	return n
}

func (n *watchingNode) openSession(t *testing.T) {
	var ctx context.Context
	ctx, n.endSession = context.WithCancel(t.Context())
	go func() { _ = n.feed.Follow(ctx, n.CoreV1().RESTClient(), &nodefeed.Position{}, nil) }() // It ends with ctx.
	poll.Until(t, within, "the session is open", func() bool { return n.feed.PeerReadyWithin(0) })
}

// RoundTrip counts lists, and answers each attempt to resume a watch as after a compaction.
func (n *watchingNode) RoundTrip(r *http.Request) (*http.Response, error) {
	switch query := r.URL.Query(); {
	case r.Header.Get(relist.Header) != "":
		n.partialLists.Add(1)
	case query.Has("sendInitialEvents"):
		n.fullLists.Add(1)
	case query.Has("resourceVersion"):
		n.expired.Store(true)
		return &http.Response{StatusCode: http.StatusGone, Body: http.NoBody, Request: r}, nil
	}
	return n.next.RoundTrip(r)
}

func (n *watchingNode) watchPods(t *testing.T, node string) (watch.Interface, error) {
	w, err := n.CoreV1().Pods("").Watch(testContext(t), metav1.ListOptions{FieldSelector: "spec.nodeName=" + node, AllowWatchBookmarks: true})
	if err != nil {
		return nil, err
	}
	return watch.Filter(w, func(e watch.Event) (watch.Event, bool) { return e, e.Type != watch.Bookmark }), nil
}

func TestSessionWatch_DeliversEachEventOnceAndEndsWithTheSession(t *testing.T) {
	c, node := start(t), newWatchingNode(t, "moving")
	if _, err := node.watchPods(t, "other"); !apierrors.IsForbidden(err) {
		t.Errorf("got %v for the pods of another node, want Forbidden", err)
	}
	w, err := node.watchPods(t, "moving")
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	round := 0
	writeAndReceive := func() {
		round++
		for _, node := range []string{"other", "moving"} {
			name := fmt.Sprint(node, round)
			c.storeRaw(t, "pods/moving/"+name, fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{"namespace":"moving","name":%q},"spec":{"nodeName":%q}}`, name, node))()
		}
		for _, want := range []watch.EventType{watch.Added, watch.Deleted} {
			e := <-w.ResultChan()
			if pod, ok := e.Object.(*corev1.Pod); !ok || e.Type != want || pod.Name != fmt.Sprint("moving", round) {
				t.Fatalf("got %v, want %s of pod %d", e, want, round)
			}
		}
	}
	writeAndReceive()
	poll.Until(t, within, "the watch has left its request", func() bool {
		writeAndReceive()
		return len(stacksWith("(*detachedWatch).wait(")) == 0
	})
	writeAndReceive()
	node.endSession()
	if e, open := <-w.ResultChan(); open {
		t.Errorf("got %v, want the watch to end without an error", e)
	}
}

func TestSessionWatch_ExpiredInformerListsOnlyChanges(t *testing.T) {
	c, node := start(t), newWatchingNode(t, "relisting")
	add := func(name string) (remove func()) {
		return c.storeRaw(t, "services/specs/relisting/"+name, fmt.Sprintf(
			`{"apiVersion":"v1","kind":"Service","metadata":{"namespace":"relisting","name":%q},"spec":{"type":"ExternalName","externalName":"example.com"}}`, name))
	}
	defer add("kept")()
	informer := relist.NewInformer(node.CoreV1().RESTClient(), "services", &corev1.Service{})
	await := func(want ...string) {
		poll.Until(t, within, fmt.Sprint("the informer has ", want), func() bool {
			got, _ := informer.GetIndexer().IndexKeys("namespace", "relisting") // The index exists.
			slices.Sort(got)
			return slices.Equal(got, want)
		})
	}
	go informer.RunWithContext(t.Context())
	await("relisting/kept")
	remove := add("removed")
	await("relisting/kept", "relisting/removed")
	awaitDetachedWatches(t, 0)
	node.endSession()
	poll.Until(t, within, "the watch has expired", node.expired.Load)
	remove()
	defer add("new")()
	await("relisting/kept", "relisting/new")
	if full, partial := node.fullLists.Load(), node.partialLists.Load(); full != 1 || partial != 1 {
		t.Errorf("got %d full and %d partial lists, want one of each", full, partial)
	}
	w, err := node.CoreV1().RESTClient().Get().RequestURI("/api/v1/services?watch=true"+watchListQuery).SetHeader(relist.Header, fmt.Sprint(c.store.Revision())).Watch(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Stop()
	if e := <-w.ResultChan(); e.Type != watch.Bookmark {
		t.Errorf("got %v for a current cache, want only the bookmark", e)
	}
}

// awaitSeries waits until a series has a value. A missing series counts as 0.
func awaitSeries(t *testing.T, series string, want int) {
	t.Helper()
	api := start(t).admin(t).CoreV1().RESTClient()
	poll.UntilNoError(t, within, series, func() error {
		page, err := api.Get().AbsPath("/metrics").DoRaw(t.Context())
		if err != nil {
			return err
		}
		got := "0"
		if _, rest, found := strings.Cut(string(page), "\n"+series+" "); found {
			got, _, _ = strings.Cut(rest, "\n")
		}
		if got != strconv.Itoa(want) {
			return fmt.Errorf("got %s, want %d", got, want)
		}
		return nil
	})
}

// The server itself does not watch single Nodes, so these series count only the watches of the running test.
const (
	nodeWatchesSeries      = `apiserver_longrunning_requests{component="apiserver",group="",resource="nodes",scope="resource",subresource="",verb="WATCH",version="v1"}`
	movedNodeWatchesSeries = `tripod_apiserver_session_watches{group="",resource="nodes",scope="resource"}`
)

func (n *watchingNode) watchOwnNode(t *testing.T, name string, movable bool) watch.Interface {
	t.Helper()
	w, err := n.CoreV1().Nodes().Watch(testContext(t), metav1.ListOptions{FieldSelector: "metadata.name=" + name, AllowWatchBookmarks: movable})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Stop)
	return w
}

func TestSessionWatch_CountsAsLongRunningUntilItEnds(t *testing.T) {
	node := newWatchingNode(t, "counted")
	ordinary := node.watchOwnNode(t, "counted", false)
	node.watchOwnNode(t, "counted", true)
	awaitSeries(t, movedNodeWatchesSeries, 1)
	awaitDetachedWatches(t, 1)
	awaitSeries(t, nodeWatchesSeries, 2)

	node.endSession()
	awaitSeries(t, movedNodeWatchesSeries, 0)
	awaitSeries(t, nodeWatchesSeries, 1)
	ordinary.Stop()
	awaitSeries(t, nodeWatchesSeries, 0)
}

func TestSession_EndsAtGoAwayAndReopensOnTheNextConnection(t *testing.T) {
	node := newWatchingNode(t, "redialing")
	body, err := node.RESTClient().Get().AbsPath(apiserver.PathPolicies).Param("goaway", "true").Stream(testContext(t))
	if err != nil {
		t.Fatal(err)
	}
	if err := body.Close(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, within, "the session on the old connection has ended", func() bool { return !node.feed.PeerReadyWithin(0) })
	node.watchOwnNode(t, "redialing", true)
	node.openSession(t)
	awaitSeries(t, movedNodeWatchesSeries, 1)
	node.endSession()
	awaitSeries(t, movedNodeWatchesSeries, 0)
}
