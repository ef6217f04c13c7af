package objects

import (
	"bytes"
	"context"
	"io"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/requestmemory"
)

// eventObject wraps a version as the object of a watch event. Upstream's encoders call CacheEncode twice: for the whole
// event, and within that call for the embedded object.
type eventObject struct {
	r *Resource
	v *version
	// isInitialEvent is true for the initial events of a watch, which the next client will request too.
	isInitialEvent bool
	// clientWatch is the context of an external client's watch, or nil.
	clientWatch context.Context
}

var _ runtime.CacheableObject = (*eventObject)(nil)

// Substrings of the identifiers of upstream's encoders.
const (
	watchEncoderID    = `{"name":"watch",`
	tableEncoderID    = "Kind=Table"
	metadataEncoderID = `meta.k8s.io/v1, Kind=PartialObjectMetadata"`
	protobufEncoderID = "protobuf"
	// The encoder of a table or of metadata does not match, because its identifier escapes this once more.
	plainJSONEncoderID = `"encoder":"{\"name\":\"json\",\"pretty\":\"false\",\"strict\":\"false\",\"yaml\":\"false\"}"`
)

func (e *eventObject) CacheEncode(id runtime.Identifier, encode func(runtime.Object, io.Writer) error, w io.Writer) error {
	name := string(id)
	switch {
	case !strings.HasPrefix(name, watchEncoderID):
		return e.encodeObject(name, encode, w)
	case e.clientWatch == nil:
		return e.writeEvent(name, encode, w)
	}
	return requestmemory.SendEvent(e.clientWatch, e.v.stored.ValueLen(), func() error { return e.writeEvent(name, encode, w) })
}

func (e *eventObject) writeEvent(name string, encode func(runtime.Object, io.Writer) error, w io.Writer) error {
	if strings.Contains(name, tableEncoderID) { // tables cannot be shared: they contain ages, and only the first has column names
		return encode(e, w)
	}
	f, err := e.v.representation(name, func(f *representation) error {
		var b bytes.Buffer
		err := encode(e, &b)
		f.bytes = b.Bytes()
		return err
	})
	if err != nil {
		return err
	}
	if e.isInitialEvent && (e.v.verifiedAPIVersion.Load() == nil || !strings.Contains(name, protobufEncoderID)) {
		e.r.c.Budget.cache(e.v, f, cap(f.bytes))
	}
	_, err = w.Write(f.bytes)
	return err
}

// encodeObject writes the stored bytes if they are known to equal the output of encode. Otherwise it calls encode and
// compares the two for the next time.
func (e *eventObject) encodeObject(encoder string, encode func(runtime.Object, io.Writer) error, w io.Writer) error {
	if strings.Contains(encoder, metadataEncoderID) {
		partial, err := e.r.partialMetadata(e.v)
		if err != nil {
			return err
		}
		return encode(partial, w)
	}
	if e.r.isCustom() && strings.Contains(encoder, plainJSONEncoderID) {
		b, err := e.r.encodeCustomAsJSON(e.v)
		if err != nil {
			return err
		}
		_, err = w.Write(append(b, '\n'))
		return err
	}
	var s storedProto
	var spliced []byte
	canSplice := strings.Contains(encoder, protobufEncoderID)
	if canSplice {
		value := valueBuffers.Get().(*[]byte)
		defer valueBuffers.Put(value)
		s, canSplice = splitStoredProto(e.v.stored.ValueUsing(value))
	}
	if canSplice {
		buffer := valueBuffers.Get().(*[]byte)
		defer valueBuffers.Put(buffer)
		*buffer = s.appendEnvelope((*buffer)[:0], e.v.rev)
		spliced = *buffer
		if apiVersion, known := e.r.verifiedEncoders.Load(encoder); known && e.r.isVerified(e.v) && e.v.storedIn(apiVersion.(string)) {
			_, err := w.Write(spliced)
			return err
		}
	}
	o, err := e.r.copyForEncoder(e.v)
	if err != nil {
		return err
	}
	if !canSplice {
		return encode(o, w)
	}
	equal := comparingWriter{w: w, remainingExpected: spliced}
	if err := encode(o, &equal); err != nil {
		return err
	}
	if !equal.differs && len(equal.remainingExpected) == 0 {
		apiVersion := e.r.markVerified(e.v, &s)
		if _, known := e.r.verifiedEncoders.Load(encoder); !known {
			e.r.verifiedEncoders.Store(encoder, apiVersion)
		}
	}
	return nil
}

// comparingWriter passes writes on to w and checks whether they equal the expected bytes.
type comparingWriter struct {
	w                 io.Writer
	remainingExpected []byte
	differs           bool
}

func (c *comparingWriter) Write(p []byte) (int, error) {
	rest, equal := bytes.CutPrefix(c.remainingExpected, p)
	c.remainingExpected, c.differs = rest, c.differs || !equal
	return c.w.Write(p)
}

// GetObject returns a copy that the caller owns. No encoder calls it.
func (e *eventObject) GetObject() runtime.Object {
	o, err := e.r.mutableCopy(e.v)
	if err != nil {
		return &apierrors.NewInternalError(err).ErrStatus
	}
	return o
}

func (e *eventObject) DeepCopyObject() runtime.Object   { return e.GetObject() }
func (e *eventObject) GetObjectKind() schema.ObjectKind { return e.GetObject().GetObjectKind() }

// GetObjectMeta gives meta.Accessor access to the metadata.
func (e *eventObject) GetObjectMeta() metav1.Object {
	m, _ := meta.Accessor(e.GetObject()) // on an error m is nil, which means no metadata
	return m
}
