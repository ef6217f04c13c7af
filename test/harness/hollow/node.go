package hollow

import (
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"time"

	"k8s.io/apimachinery/pkg/runtime"

	"github.com/tripod-cluster/tripod/internal/kube/watchmux"
)

// node is one hollow node.
type node struct {
	cluster   *Cluster
	behavior  *Behavior
	client    *client
	heartbeat *heartbeat
	index     int
	name      string
	stop      func() // ends what start began; nil while the node sends only heartbeats
}

// start opens the node's watches and streams, begins its periodic requests, and waits until it has synced.
func (n *node) start(ctx context.Context, from snapshot) error {
	running, cancel := context.WithCancel(n.cluster.ctx)
	defer context.AfterFunc(ctx, cancel)()
	pods := newPodManager(running, n)
	n.stop = func() {
		cancel()
		pods.beginList() // An empty list releases all pods.
		pods.endList()
	}
	var opening sync.WaitGroup
	newState := func() *streamState { return newStreamState(running, n.client.stats, &opening) }
	var demux *watchmux.Demux
	if n.behavior.nodeFeed {
		demux = &watchmux.Demux{}
	}
	for _, spec := range n.behavior.watches {
		w := &watcher{client: n.client, state: newState(), path: spec.path + "?", json: spec.custom, demux: demux}
		if from.resourceVersion != "" { // The watches of a long-running node have used up some of their time.
			w.nextTimeout = 5 + rand.N(minWatchSeconds*3/2)
		}
		if spec.selectors != "" {
			w.path += n.expand(spec.selectors) + "&"
		}
		if spec.clusterWide {
			w.version, w.listsChanges = []byte(from.resourceVersion), n.behavior.nodeFeed
		}
		switch {
		case spec == ownNodeWatch:
			w.onObject = n.heartbeat.onNode
		case spec.path == podsPath:
			w.onList, w.onListed, w.onObject = pods.beginList, pods.endList, pods.onPod
		case spec.path == slicesPath:
			w.onObject = func([]byte, bool) { n.cluster.SliceEvents.Add(1) }
		}
		w.open(running)
	}
	if n.behavior.tripodStreams {
		n.followPolicies(running, newState())
		n.pollUpgrades(running, newState(), "")
	}
	if n.behavior.nodeFeed {
		feed := n.newReceiver()
		feed.CarryWatches(demux)
		go n.followNodeFeed(running, feed, newState(), &from.nodeFeed)
		if n.cluster.cfg.OnSettings != nil {
			go n.answerSettings(running, feed)
		}
	}
	if from.resourceVersion == "" {
		if err := n.sendStartupRequests(ctx); err != nil {
			return err
		}
	}
	opening.Wait()
	return running.Err()
}

func (n *node) pause() {
	if n.stop != nil {
		n.stop()
		n.stop = nil
	}
}

func (n *node) expand(s string) string { return strings.ReplaceAll(s, nodePlaceholder, n.name) }

func (n *node) sendStartupRequests(ctx context.Context) error {
	var requests []request
	for _, path := range n.behavior.startupReads {
		requests = append(requests, get(n.expand(path)))
	}
	if n.behavior.tripodStreams {
		requests = append(requests, request{method: http.MethodPost, path: upkeepPath, contentType: runtime.ContentTypeJSON, body: []byte(`{"installed":{"noded":"0.2.0"}}`)})
	}
	for _, r := range requests {
		if _, err := n.client.callWithRetries(ctx, "startup", r); err != nil {
			return err
		}
	}
	return nil
}

func (n *node) followPolicies(ctx context.Context, state *streamState) {
	opened := time.Now()
	n.client.send(ctx, get(policiesPath), receiver{onHeader: state.opened, onEnd: func(err error) {
		reopen := func() { n.followPolicies(ctx, state) }
		if err == nil && time.Since(opened) >= 30*time.Second { // The stream has reached its maximum age.
			after(ctx, 0, reopen)
			return
		}
		state.failed(ctx, policiesPath, err, reopen)
	}})
}

// pollUpgrades waits for a desired package state whose tag differs from the given one.
func (n *node) pollUpgrades(ctx context.Context, state *streamState, tag string) {
	var body []byte
	n.client.send(ctx, get(upkeepPath+"?after="+tag), receiver{onData: func(b []byte) { body = append(body, b...) }, onEnd: func(err error) {
		var desired struct{ Tag string }
		if err == nil {
			err = json.Unmarshal(body, &desired)
		}
		next := func() { n.pollUpgrades(ctx, state, desired.Tag) }
		if err != nil {
			state.failed(ctx, upkeepPath, err, next)
			return
		}
		state.opened()
		after(ctx, 0, next)
	}})
}
