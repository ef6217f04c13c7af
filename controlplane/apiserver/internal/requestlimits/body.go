package requestlimits

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"
	"k8s.io/apiserver/pkg/endpoints/request"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
)

const (
	// MaxListItems bounds the items of all lists of a built-in object together.
	MaxListItems = 50_000
	// maxStrategicListItems is lower, because the time of a strategic merge grows with the square of a list's length.
	maxStrategicListItems = 20_000

	protobufMagic = "k8s\x00"
)

type bodyFormat int

const (
	undecodedBody bodyFormat = iota
	jsonBody
	jsonPatchBody
	strategicPatchBody
	yamlBody
	cborBody
	protobufBody
)

// formatOf ignores the parameters of the content type, as the handlers do.
func formatOf(r *http.Request, body []byte) bodyFormat {
	mediaType, _, _ := strings.Cut(strings.ToLower(r.Header.Get("Content-Type")), ";")
	switch {
	case bytes.HasPrefix(body, []byte(protobufMagic)): // No other format can start like this.
		return protobufBody
	case strings.Contains(mediaType, "json-patch"):
		return jsonPatchBody
	case strings.Contains(mediaType, "strategic"):
		return strategicPatchBody
	case strings.Contains(mediaType, "yaml") && !json.Valid(body): // Server-side apply usually sends JSON.
		return yamlBody
	case strings.Contains(mediaType, "cbor"):
		return cborBody
	case mediaType == "", strings.Contains(mediaType, "json"), strings.Contains(mediaType, "yaml"):
		return jsonBody
	}
	return undecodedBody
}

// measure refuses a body that is past a limit. It leaves syntax errors to the handler.
func (f *filter) measure(body []byte, format bodyFormat, info *request.RequestInfo) (inputlimit.Shape, error) {
	version := schema.GroupVersion{Group: info.APIGroup, Version: info.APIVersion}
	// The options of a deletion are a struct for custom resources too.
	isStruct := strings.HasPrefix(info.Verb, "delete") ||
		slices.ContainsFunc(f.Schemes, func(s *runtime.Scheme) bool { return s.IsVersionRegistered(version) })
	limits := inputlimit.Request
	switch {
	case format == strategicPatchBody:
		limits.ListItems = maxStrategicListItems
	case isStruct:
		limits.ListItems = MaxListItems
	}

	var err error
	switch format {
	case undecodedBody:
		return inputlimit.Shape{}, nil
	case protobufBody:
		return f.measureProtobuf(limits, body, isStruct)
	case jsonPatchBody:
		return measureJSONPatch(limits, body, isStruct)
	case yamlBody:
		body, err = yamlToJSON(limits, body)
	case cborBody:
		body, err = cborToJSON(limits, body)
	}
	if err != nil {
		return inputlimit.Shape{}, err
	}
	limits.Bytes = len(body) // The conversion can add to the size, which has been checked.
	shape, err := limits.MeasureJSON(body)
	if err != nil || !isStruct {
		return shape, err
	}
	return shape, checkQuantities(nil, shape)
}

// yamlToJSON returns no text for invalid YAML. It uses the handlers' converter, so it finds the values that they will get.
func yamlToJSON(limits inputlimit.Limits, body []byte) ([]byte, error) {
	if err := limits.CheckYAML(body); err != nil {
		return nil, err
	}
	text, _ := yaml.YAMLToJSON(body)
	return text, nil
}

func cborToJSON(limits inputlimit.Limits, body []byte) ([]byte, error) {
	if err := limits.CheckCBOR(body); err != nil {
		return nil, err
	}
	var decoded any
	if err := cbor.Unmarshal(body, &decoded); err != nil { // The decoder of a struct would skip errors in unknown fields.
		return nil, apierrors.NewBadRequest(fmt.Sprintf("cannot decode the body: %v", err))
	}
	return json.Marshal(decoded)
}

func (f *filter) measureProtobuf(limits inputlimit.Limits, body []byte, isStruct bool) (inputlimit.Shape, error) {
	var envelope runtime.Unknown
	if !isStruct || envelope.Unmarshal(body[len(protobufMagic):]) != nil || len(envelope.Raw) == 0 {
		return inputlimit.Shape{}, nil
	}
	// The decoder follows the kind in the body, even if the route expects another.
	kind := envelope.GroupVersionKind()
	for _, scheme := range f.Schemes {
		if goType, ok := scheme.AllKnownTypes()[kind]; ok {
			return limits.MeasureProtobuf(envelope.Raw, goType)
		}
	}
	if kind.Kind != "" && kind.Version != "" {
		return inputlimit.Shape{}, nil
	}
	return inputlimit.Shape{}, apierrors.NewBadRequest("the protobuf envelope of the body lacks apiVersion or kind: set both")
}
