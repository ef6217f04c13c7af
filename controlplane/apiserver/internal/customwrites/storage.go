package customwrites

import (
	"errors"
	"io"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apiserver/pkg/registry/generic"
	"k8s.io/apiserver/pkg/storage"
	"k8s.io/apiserver/pkg/storage/storagebackend"
	"k8s.io/apiserver/pkg/storage/storagebackend/factory"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/jsonobject"
)

// WithFastCodec returns a getter for the storage of custom resources whose codec gives the same results at a lower cost.
func WithFastCodec(next generic.RESTOptionsGetter) generic.RESTOptionsGetter {
	return optionsGetter{next}
}

type optionsGetter struct{ next generic.RESTOptionsGetter }

// GetRESTOptions replaces the codec at two levels. Upstream wraps the one in the result with its pruning, defaulting
// and conversion, and passes that to the decorator.
func (g optionsGetter) GetRESTOptions(resource schema.GroupResource, example runtime.Object) (generic.RESTOptions, error) {
	options, err := g.next.GetRESTOptions(resource, example)
	if err != nil {
		return options, err
	}
	plain := options.StorageConfig.Codec
	var encoder runtime.Encoder = plain
	if plain.Identifier() == unstructured.UnstructuredJSONScheme.Identifier() { // A feature gate can select CBOR.
		encoder = jsonEncoder{plain}
	}
	options.StorageConfig.Codec = runtime.NewCodec(placeholderGuard{encoder}, storedJSONDecoder{plain})

	decorate := options.Decorator
	options.Decorator = func(c *storagebackend.ConfigForResource, prefix string, key func(runtime.Object) (string, error),
		newObject, newList func() runtime.Object, attrs storage.AttrFunc, triggers storage.IndexerFuncs, indexers *cache.Indexers,
	) (storage.Interface, factory.DestroyFunc, error) {
		config := *c
		config.Codec = runtime.NewCodec(c.Codec, newDecoder(c.Codec, newObject().GetObjectKind().GroupVersionKind()))
		return decorate(&config, prefix, key, newObject, newList, attrs, triggers, indexers)
	}
	return options, nil
}

// storedJSONDecoder parses a stored object without a schema, as the decoder that it wraps does.
type storedJSONDecoder struct{ upstream runtime.Decoder }

func (d storedJSONDecoder) Decode(data []byte, defaults *schema.GroupVersionKind, into runtime.Object) (runtime.Object, *schema.GroupVersionKind, error) {
	target, isCustom := into.(*unstructured.Unstructured)
	if into != nil && !isCustom {
		return d.upstream.Decode(data, defaults, into)
	}
	doc, err := jsonobject.Parse(data)
	parsed := &unstructured.Unstructured{Object: doc.Content}
	kind := parsed.GroupVersionKind()
	if err != nil || kind.Kind == "" || mayBeList(doc.Content) {
		return d.upstream.Decode(data, defaults, into)
	}
	if target == nil {
		return parsed, &kind, nil
	}
	target.Object = doc.Content
	return target, &kind, nil
}

// placeholderGuard fails a write that would lose managed fields. That would take a registry that calls its strategy and
// admission in another order than today's.
type placeholderGuard struct{ runtime.Encoder }

func (g placeholderGuard) Encode(object runtime.Object, w io.Writer) error {
	for _, item := range managedFieldsOf(contentOf(object)) {
		if _, set := fieldSetOf(item); placeholderIn(set) != "" {
			return errors.New("the object's managed fields were not restored before it was stored")
		}
	}
	return g.Encoder.Encode(object, w)
}
