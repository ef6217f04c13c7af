package objects

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/watch"
	endpointmetrics "k8s.io/apiserver/pkg/endpoints/metrics"
	basemetrics "k8s.io/component-base/metrics"
)

// protobufSerializer is used only to encode, which needs no scheme.
var protobufSerializer = protobuf.NewSerializer(nil, nil)

// eventEncoder encodes watch events exactly as upstream's handler does. All watches of a resource with the same API version
// and media type share one after their handoff.
type eventEncoder struct {
	r          *Resource
	name       string
	version    schema.GroupVersion
	isProtobuf bool // The alternative is JSON.

	representationNames map[watch.EventType]string
	eventCount          basemetrics.CounterMetric
	eventSizes          basemetrics.ObserverMetric
}

func (r *Resource) eventEncoderFor(version schema.GroupVersion, contentType string) *eventEncoder {
	name := "watch " + version.String() + " " + contentType
	if e, ok := r.eventEncoders.Load(name); ok {
		return e.(*eventEncoder)
	}
	e := &eventEncoder{
		r: r, name: name, version: version, isProtobuf: strings.HasPrefix(contentType, runtime.ContentTypeProtobuf),
		representationNames: map[watch.EventType]string{},
		eventCount:          endpointmetrics.WatchEvents.WithLabelValues(version.Group, version.Version, r.c.Name.Resource),
		eventSizes:          endpointmetrics.WatchEventsSizes.WithLabelValues(version.Group, version.Version, r.c.Name.Resource),
	}
	for _, kind := range []watch.EventType{watch.Added, watch.Modified, watch.Deleted} {
		e.representationNames[kind] = string(kind) + " " + name
	}
	r.eventEncoders.Store(name, e)
	return e
}

// appendEvent appends an event with its framing, and records it in the metrics. It returns b unchanged on an error.
func (e *eventEncoder) appendEvent(b []byte, kind watch.EventType, o runtime.Object) ([]byte, error) {
	event, err := e.sharedEncoding(kind, o)
	if err != nil {
		return b, err
	}
	e.eventCount.Inc()
	e.eventSizes.Observe(float64(len(event)))
	if e.isProtobuf {
		b = binary.BigEndian.AppendUint32(b, uint32(len(event)))
	}
	return append(b, event...), nil
}

// sharedEncoding encodes the event of a stored object only once for all watches.
func (e *eventEncoder) sharedEncoding(kind watch.EventType, o runtime.Object) ([]byte, error) {
	stored, ok := o.(*eventObject)
	if !ok {
		return e.encodeEvent(kind, o)
	}
	f, err := stored.v.representation(e.representationNames[kind], func(f *representation) (err error) {
		f.bytes, err = e.encodeEvent(kind, o)
		return err
	})
	return f.bytes, err
}

func (e *eventEncoder) encodeEvent(kind watch.EventType, o runtime.Object) (_ []byte, err error) {
	defer func() {
		if p := recover(); p != nil { // This goroutine has no HTTP handler that would recover.
			err = fmt.Errorf("%w: %v", errPanicked, p)
		}
	}()
	var object bytes.Buffer
	if stored, ok := o.(*eventObject); ok {
		err = stored.encodeObject(e.name, e.encodeObject, &object)
	} else {
		err = e.encodeObject(o, &object)
	}
	if err != nil {
		return nil, err
	}
	event := &metav1.WatchEvent{Type: string(kind), Object: runtime.RawExtension{Raw: object.Bytes()}}
	if e.isProtobuf {
		return event.Marshal()
	}
	b, err := json.Marshal(event)
	return append(b, '\n'), err
}

// encodeObject may set the kind of o.
func (e *eventEncoder) encodeObject(o runtime.Object, w io.Writer) (err error) {
	switch typed := o.(type) {
	case *metav1.Status:
		typed.TypeMeta = metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}
	case runtime.Unstructured: // Each version of a custom resource has its own storage, which has converted the object.
	default:
		if o, err = e.r.scheme.UnsafeConvertToVersion(o, e.version); err != nil {
			return err
		}
	}
	if e.isProtobuf {
		return protobufSerializer.Encode(o, w)
	}
	return json.NewEncoder(w).Encode(o)
}
