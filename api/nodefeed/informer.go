package nodefeed

import (
	"context"
	"errors"
	"strconv"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/apimachinery/pkg/watch"
	typedcore "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/tools/cache"
	"k8s.io/utils/ptr"
)

// The delay before a reconnect doubles with each failure, and a random part of up to the same length is added.
const minReconnectDelay, maxReconnectDelay = 250 * time.Millisecond, 4 * time.Second

// deniedRetrySeconds ends the ordinary watch that replaces a denied feed, so that the node soon receives settings again.
const deniedRetrySeconds = 60

var errFirstBatchRead = errors.New("the first batch was read")

// NewInformer returns an informer of the projections of all Nodes. If a peer denies the feed, the informer lists and
// watches the Nodes instead, and tries the feed again whenever that watch ends. While it runs, it keeps r up to date.
func (r *Receiver) NewInformer(api typedcore.CoreV1Interface) cache.SharedIndexInformer {
	s := &source{api: api, receiver: r}
	functions := &cache.ListWatch{ListWithContextFunc: s.list, WatchFuncWithContext: s.watch}
	informer := cache.NewSharedIndexInformer(cache.ToListWatcherWithWatchListSemantics(functions, s), &v1.Node{}, 0, cache.Indexers{})
	_ = informer.SetTransform(projectWatchedNode) // It fails only for a running informer.
	return informer
}

// projectWatchedNode projects a Node that came from an ordinary list or watch. Only those have a creation time.
func projectWatchedNode(o any) (any, error) {
	if n, ok := o.(*v1.Node); ok && !n.CreationTimestamp.IsZero() {
		return Project(n), nil
	}
	return o, nil
}

// source presents the feed to an informer as a list and a watch. The informer never calls them concurrently.
type source struct {
	api      typedcore.CoreV1Interface
	receiver *Receiver

	listed     *replica // the result of the last list, until a watch takes it over
	usesWatch  bool     // the feed was denied at the last list
	hasWatched bool     // an ordinary watch was started since the last list
}

// IsWatchListSemanticsUnSupported makes the informer call list before watch.
func (*source) IsWatchListSemanticsUnSupported() bool { return true }

// fetch reads all projections, in a state that is not older than resourceVersion.
func (s *source) fetch(ctx context.Context, resourceVersion string) (*replica, error) {
	r := &replica{}
	r.position.revision, _ = strconv.ParseInt(resourceVersion, 10, 64) // An empty version sets no lower bound.
	err := s.receiver.follow(ctx, s.api.RESTClient(), &r.position, false, func(u Update) error {
		r.apply(u)
		return errFirstBatchRead
	})
	if !errors.Is(err, errFirstBatchRead) {
		return nil, err
	}
	return r, nil
}

func (s *source) list(ctx context.Context, options metav1.ListOptions) (runtime.Object, error) {
	r, err := s.fetch(ctx, options.ResourceVersion)
	switch {
	case err == nil:
		s.listed, s.usesWatch = r, false
		return r.list(), nil
	case !apierrors.IsForbidden(err):
		return nil, err
	case !s.usesWatch:
		s.receiver.log.Info("the peer denies the node feed; watching all Nodes instead", "err", err)
	}
	s.listed, s.usesWatch, s.hasWatched = nil, true, false
	return s.api.Nodes().List(ctx, metav1.ListOptions{ResourceVersion: options.ResourceVersion})
}

func (s *source) watch(ctx context.Context, options metav1.ListOptions) (watch.Interface, error) {
	if r := s.listed; r != nil {
		s.listed = nil
		ctx, cancel := context.WithCancel(ctx)
		w := &feedWatch{events: make(chan watch.Event), cancel: cancel}
		go s.follow(ctx, r, w.events)
		return w, nil
	}
	// An Expired error makes the informer list again.
	if !s.usesWatch {
		return nil, apierrors.NewResourceExpired("the node feed has ended")
	}
	if s.hasWatched {
		if _, err := s.fetch(ctx, options.ResourceVersion); err == nil {
			return nil, apierrors.NewResourceExpired("the node feed has become available")
		}
	}
	s.hasWatched = true
	options.TimeoutSeconds = ptr.To[int64](deniedRetrySeconds)
	w, err := s.api.Nodes().Watch(ctx, options)
	if err != nil {
		return nil, err
	}
	s.receiver.setInterrupted(false)
	return w, nil
}

// follow sends the changes of r as events, across reconnects, until ctx is cancelled or a peer denies the feed.
func (s *source) follow(ctx context.Context, r *replica, events chan<- watch.Event) {
	defer close(events)
	delay, warned := minReconnectDelay, false
	for {
		err := s.receiver.Follow(ctx, s.api.RESTClient(), &r.position, func(u Update) error {
			delay, warned = minReconnectDelay, false
			for _, e := range r.apply(u) {
				select {
				case events <- e:
				case <-ctx.Done():
					return ctx.Err()
				}
			}
			return nil
		})
		if apierrors.IsForbidden(err) || ctx.Err() != nil {
			return
		}
		if delay == maxReconnectDelay && !warned {
			warned = true
			s.receiver.log.Warn("cannot receive changes of Nodes; using the last known state and retrying", "err", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(wait.Jitter(delay, 1)):
		}
		delay = min(2*delay, maxReconnectDelay)
	}
}

// feedWatch implements watch.Interface.
type feedWatch struct {
	events chan watch.Event
	cancel context.CancelFunc
}

func (w *feedWatch) ResultChan() <-chan watch.Event { return w.events }

func (w *feedWatch) Stop() { w.cancel() }
