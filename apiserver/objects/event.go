package objects

import (
	"bytes"
	"io"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// eventObject is a version as the object of an event. Upstream's encoders ask it twice: for the whole event, and while they
// make that, for the object in it.
type eventObject struct {
	r *Resource
	v *version
	// initial says that it is of the state at the beginning of a watch, which the next client asks for as well.
	initial bool
}

var _ runtime.CacheableObject = (*eventObject)(nil)

// What the identifiers of upstream's encoders have in them.
const (
	ofEvent    = `{"name":"watch",`
	ofTable    = "Kind=Table"
	ofProtobuf = "protobuf"
)

func (e *eventObject) CacheEncode(id runtime.Identifier, encode func(runtime.Object, io.Writer) error, w io.Writer) error {
	name := string(id)
	switch {
	case !strings.HasPrefix(name, ofEvent):
		return e.encodeObject(name, encode, w)
	case strings.Contains(name, ofTable): // it has ages in it, and column names the first time
		return encode(e, w)
	}
	f, err := e.v.form(name, func(f *form) error {
		var b bytes.Buffer
		err := encode(e, &b)
		f.bytes = b.Bytes()
		return err
	})
	if err != nil {
		return err
	}
	if e.initial && (e.v.asStored.Load() == nil || !strings.Contains(name, ofProtobuf)) {
		e.r.c.Budget.keep(e.v, f, cap(f.bytes))
	}
	_, err = w.Write(f.bytes)
	return err
}

// encodeObject writes the stored bytes where they are known to be what encode would write, and else finds out.
func (e *eventObject) encodeObject(encoder string, encode func(runtime.Object, io.Writer) error, w io.Writer) error {
	s, cut := cutStored(e.v.kv.Value)
	var spliced []byte
	if cut = cut && strings.Contains(encoder, ofProtobuf); cut {
		spliced = s.appendEnvelope(make([]byte, 0, len(e.v.kv.Value)+24), e.v.rev)
		if apiVersion, known := e.r.envelopes.Load(encoder); known && e.v.storedIn(apiVersion.(string)) {
			_, err := w.Write(spliced)
			return err
		}
	}
	o, err := e.r.forEncoder(e.v)
	if err != nil {
		return err
	}
	if !cut {
		return encode(o, w)
	}
	same := comparer{w: w, rest: spliced}
	if err := encode(o, &same); err != nil {
		return err
	}
	if !same.differs && len(same.rest) == 0 {
		apiVersion := e.r.trust(e.v, &s)
		if _, known := e.r.envelopes.Load(encoder); !known {
			e.r.envelopes.Store(encoder, apiVersion)
		}
	}
	return nil
}

// comparer sees whether what is written to w is what was expected.
type comparer struct {
	w       io.Writer
	rest    []byte
	differs bool
}

func (c *comparer) Write(p []byte) (int, error) {
	rest, same := bytes.CutPrefix(c.rest, p)
	c.rest, c.differs = rest, c.differs || !same
	return c.w.Write(p)
}

// GetObject gives the caller's own. No encoder calls it.
func (e *eventObject) GetObject() runtime.Object {
	o, err := e.r.own(e.v)
	if err != nil {
		return &apierrors.NewInternalError(err).ErrStatus
	}
	return o
}

func (e *eventObject) DeepCopyObject() runtime.Object   { return e.GetObject() }
func (e *eventObject) GetObjectKind() schema.ObjectKind { return e.GetObject().GetObjectKind() }

// GetObjectMeta is how meta.Accessor gets at the metadata.
func (e *eventObject) GetObjectMeta() metav1.Object {
	m, _ := meta.Accessor(e.GetObject()) // nil is its way to say that there is none
	return m
}
