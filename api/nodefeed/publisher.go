package nodefeed

import (
	"strconv"
	"sync"
	"sync/atomic"

	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
)

// nodeVersion identifies the last event of a Node.
type nodeVersion struct {
	revision int64
	digest   uint64
}

// publisher turns the events of a Node informer into snapshots.
type publisher struct {
	storeRevision func() int64
	changed       chan struct{} // signals that there is something to publish
	current       atomic.Pointer[snapshot]

	mu       sync.Mutex
	versions map[string]nodeVersion
	pending  map[string]encodedNode
}

func newPublisher(storeRevision func() int64) *publisher {
	p := &publisher{storeRevision: storeRevision, changed: make(chan struct{}, 1), versions: map[string]nodeVersion{}, pending: map[string]encodedNode{}}
	p.current.Store(emptySnapshot())
	return p
}

// OnAdd implements cache.ResourceEventHandler.
func (p *publisher) OnAdd(o any, _ bool) {
	n := o.(*v1.Node)
	revision, _ := strconv.ParseInt(n.ResourceVersion, 10, 64) // In this API server, resource versions are store revisions.
	digest := digestOf(n)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.versions[n.Name].digest != digest {
		p.enqueue(n.Name, encodedNode{digest, encodeProjection(n)})
	}
	p.versions[n.Name] = nodeVersion{revision, digest}
}

// OnUpdate implements cache.ResourceEventHandler.
func (p *publisher) OnUpdate(_, o any) { p.OnAdd(o, false) }

// OnDelete implements cache.ResourceEventHandler.
func (p *publisher) OnDelete(o any) {
	name, _ := cache.DeletionHandlingMetaNamespaceKeyFunc(o) // Every Node has a name.
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.versions, name)
	p.enqueue(name, encodedNode{})
}

func (p *publisher) enqueue(name string, n encodedNode) {
	p.pending[name] = n
	signal(p.changed)
}

// publish makes a snapshot of the pending changes, if there are any.
func (p *publisher) publish() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.pending) == 0 {
		return
	}
	old := p.current.Load()
	p.current.Store(old.next(p.pending, p.storeRevision()))
	p.pending = map[string]encodedNode{}
	close(old.superseded)
}

// published returns a channel that is closed once all events so far are in the current snapshot.
func (p *publisher) published() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.pending) > 0 {
		return p.current.Load().superseded
	}
	done := make(chan struct{})
	close(done)
	return done
}

// lagging returns the Nodes whose last event is older than their state in the store. stored has the revision of each
// Node's last write as of revision.
func (p *publisher) lagging(stored map[string]int64, revision int64) map[string]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	names := map[string]bool{}
	for name, written := range stored {
		if p.versions[name].revision < written {
			names[name] = true
		}
	}
	for name, v := range p.versions {
		if _, exists := stored[name]; !exists && v.revision <= revision {
			names[name] = true
		}
	}
	return names
}
