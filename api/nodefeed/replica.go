package nodefeed

import (
	"maps"
	"strconv"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/watch"
)

// replica is a node's copy of the projections.
type replica struct {
	position Position
	buckets  [bucketCount]map[string]*v1.Node
}

// apply updates the replica and returns the equivalent watch events. The last one is a bookmark with the batch's revision.
func (r *replica) apply(u Update) (events []watch.Event) {
	deleted := map[string]*v1.Node{}
	for _, i := range u.replaced {
		maps.Copy(deleted, r.buckets[i])
	}
	for _, name := range u.deleted {
		if n := r.buckets[bucketOf(name)][name]; n != nil {
			deleted[name] = n
		}
	}
	for _, n := range u.set {
		delete(deleted, n.Name)
	}
	for name, n := range deleted { // Deletions come first, because a new Node may reuse a pod CIDR.
		delete(r.buckets[bucketOf(name)], name)
		events = append(events, watch.Event{Type: watch.Deleted, Object: n})
	}
	for _, n := range u.set {
		i, kind := bucketOf(n.Name), watch.Modified
		if r.buckets[i] == nil {
			r.buckets[i] = map[string]*v1.Node{}
		}
		if r.buckets[i][n.Name] == nil {
			kind = watch.Added
		}
		r.buckets[i][n.Name] = n
		events = append(events, watch.Event{Type: kind, Object: n})
	}
	bookmark := &v1.Node{ObjectMeta: metav1.ObjectMeta{ResourceVersion: strconv.FormatInt(u.revision, 10)}}
	return append(events, watch.Event{Type: watch.Bookmark, Object: bookmark})
}

// list returns all Nodes. Unlike a NodeList, the result lets the informer share the objects with the replica.
func (r *replica) list() *metav1.List {
	list := &metav1.List{ListMeta: metav1.ListMeta{ResourceVersion: strconv.FormatInt(r.position.revision, 10)}}
	for _, bucket := range r.buckets {
		for _, n := range bucket {
			list.Items = append(list.Items, runtime.RawExtension{Object: n})
		}
	}
	return list
}
