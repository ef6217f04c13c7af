package customwrites

import (
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// serializer replaces the codecs of compact JSON in upstream's serializer for requests and responses.
type serializer struct {
	runtime.NegotiatedSerializer
	version         schema.GroupVersion
	json            runtime.SerializerInfo
	lenient, strict decoder
}

func newSerializer(upstream runtime.NegotiatedSerializer, kind schema.GroupVersionKind) *serializer {
	json, _ := runtime.SerializerInfoForMediaType(upstream.SupportedMediaTypes(), runtime.ContentTypeJSON)
	return &serializer{
		NegotiatedSerializer: upstream, version: kind.GroupVersion(), json: json,
		lenient: newDecoder(upstream.DecoderToVersion(json.Serializer, kind.GroupVersion()), kind),
		strict:  newDecoder(upstream.DecoderToVersion(json.StrictSerializer, kind.GroupVersion()), kind),
	}
}

func (s *serializer) EncoderForVersion(encoder runtime.Encoder, version runtime.GroupVersioner) runtime.Encoder {
	if encoder == s.json.Serializer {
		encoder = jsonEncoder{encoder}
	}
	return s.NegotiatedSerializer.EncoderForVersion(encoder, version)
}

func (s *serializer) DecoderToVersion(plain runtime.Decoder, version runtime.GroupVersioner) runtime.Decoder {
	switch {
	case version == s.version && plain == s.json.Serializer:
		return s.lenient
	case version == s.version && plain == s.json.StrictSerializer:
		return s.strict
	}
	return s.NegotiatedSerializer.DecoderToVersion(plain, version)
}
