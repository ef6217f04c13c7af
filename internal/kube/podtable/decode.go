package podtable

import (
	"bytes"
	"errors"
	"log/slog"
	"sync"
	"unsafe"

	corev1 "k8s.io/api/core/v1"
)

const (
	// maxRecentBytes is enough for about 500 pods. The cache only has to serve the readers of the latest writes.
	maxRecentBytes = 4 << 20
	// decodedSizeFactor is the typical ratio of a pod's decoded size to its encoded size.
	decodedSizeFactor = 4
)

var buffers = sync.Pool{New: func() any { return new([]byte) }}

// Pod returns the whole pod, which must not be modified. It may lack the managed fields. Unless the pod was used
// recently, it has to be decoded, so two calls can return different pointers.
func (r *Row) Pod() *corev1.Pod {
	if pod := r.decoded.Load(); pod != nil {
		return pod
	}
	r.decoding.Lock() // All handlers of an event ask at the same time.
	defer r.decoding.Unlock()
	if pod := r.decoded.Load(); pod != nil {
		return pod
	}
	pod, encodedBytes := r.decode()
	r.decoded.Store(pod)
	r.recent.add(r, int(unsafe.Sizeof(*pod))+decodedSizeFactor*encodedBytes)
	return pod
}

// MayContain returns false only if text occurs in no string of the pod. It is much cheaper than Pod.
func (r *Row) MayContain(text string) bool {
	if r.encoding == nil {
		return true
	}
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	return bytes.Contains(r.encoding.Protobuf(buffer), []byte(text))
}

// decode returns the pod, and the number of bytes that it has decoded.
//
// A client of the etcd API can store a pod that is damaged in a field that NewRow skips. The damaged section is then
// replaced by the row's fields, because listers cannot return that error, and a panic would stop all peers.
func (r *Row) decode() (pod *corev1.Pod, encodedBytes int) {
	buffer := buffers.Get().(*[]byte)
	defer buffers.Put(buffer)
	var w wireReader
	raw := r.encoding.Protobuf(buffer)
	pod = &corev1.Pod{ObjectMeta: r.objectMeta()}
	pod.Annotations = nil
	for f := range w.fields(w.content(raw, metadataField)) {
		if f.number == annotationsField {
			w.check(pod.ObjectMeta.Unmarshal(f.encoded))
			encodedBytes += len(f.encoded)
		}
	}
	spec, status := w.content(raw, specField), w.content(raw, statusField)
	specErr, statusErr := pod.Spec.Unmarshal(spec), pod.Status.Unmarshal(status)
	if specErr != nil {
		pod.Spec = r.Partial().Spec
	}
	if statusErr != nil {
		pod.Status = r.Partial().Status
	}
	if err := errors.Join(w.err, specErr, statusErr); err != nil {
		slog.Error("a stored pod is damaged, and only some of its fields are used; delete its key with etcdctl", "pod", r.String(), "err", err)
	}
	return pod, encodedBytes + len(spec) + len(status)
}

// recentPods limits the memory of the decoded pods that rows keep. It drops the oldest first.
type recentPods struct {
	mu    sync.Mutex
	queue []recentPod
	bytes int
}

type recentPod struct {
	row   *Row
	bytes int
}

func (c *recentPods) add(row *Row, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue, c.bytes = append(c.queue, recentPod{row, size}), c.bytes+size
	for c.bytes > maxRecentBytes && len(c.queue) > 2 { // An update needs two pods, however large they are.
		oldest := c.queue[0]
		oldest.row.decoded.Store(nil)
		c.queue[0] = recentPod{}
		c.queue, c.bytes = c.queue[1:], c.bytes-oldest.bytes
	}
}
