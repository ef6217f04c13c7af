// Package crdcodec decodes each stored version of a CRD once, instead of once for each reader.
//
// CRDs are stored as JSON, and their schemas are slow to decode. Within milliseconds, a version is decoded for the response
// to its write, for the watches, and for the next update of its status. A copy of the first result is much cheaper.
package crdcodec

import (
	"bytes"
	"sync"
	"weak"

	"k8s.io/apiextensions-apiserver/pkg/apis/apiextensions"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/generic"
)

// recentVersions is the number of results that are remembered. Each lasts only until the next garbage collection.
const recentVersions = 128

// Wrap gives the storage of CRDs a codec that remembers its recent results.
func Wrap(next generic.RESTOptionsGetter) generic.RESTOptionsGetter { return getter{next} }

type getter struct{ next generic.RESTOptionsGetter }

func (g getter) GetRESTOptions(resource schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	options, err := g.next.GetRESTOptions(resource, example)
	if err != nil {
		return options, err
	}
	config := *options.StorageConfig
	config.Codec = &codec{Codec: config.Codec}
	options.StorageConfig = &config
	return options, nil
}

type codec struct {
	runtime.Codec

	mu     sync.Mutex
	recent [recentVersions]weak.Pointer[result]
	next   int // the index of the oldest result
}

// result is immutable.
type result struct {
	data []byte
	crd  *apiextensions.CustomResourceDefinition
	kind schema.GroupVersionKind
}

// Decode implements runtime.Decoder. The caller owns the object.
func (c *codec) Decode(data []byte, defaults *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	target, isCRD := into.(*apiextensions.CustomResourceDefinition)
	if defaults != nil || into != nil && !isCRD {
		return c.Codec.Decode(data, defaults, into)
	}
	if r := c.find(data); r != nil {
		if target == nil {
			target = &apiextensions.CustomResourceDefinition{}
		}
		r.crd.DeepCopyInto(target)
		return target, new(r.kind), nil
	}
	object, kind, err := c.Codec.Decode(data, nil, into)
	if crd, ok := object.(*apiextensions.CustomResourceDefinition); ok && err == nil {
		c.remember(&result{data: bytes.Clone(data), crd: crd.DeepCopy(), kind: *kind})
	}
	return object, kind, err
}

func (c *codec) find(data []byte) *result {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, pointer := range c.recent {
		if r := pointer.Value(); r != nil && bytes.Equal(r.data, data) {
			return r
		}
	}
	return nil
}

func (c *codec) remember(r *result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recent[c.next], c.next = weak.Make(r), (c.next+1)%recentVersions
}
