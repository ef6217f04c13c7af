package hollow

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"iter"
	"net/http"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/testsupport/testpods"
)

// These field numbers come from the generated.proto files of Kubernetes.
const (
	eventType, eventObject, extensionRaw, envelopeRaw     = 1, 2, 1, 2
	objectMeta, objectStatus                              = 1, 3
	metaName, metaNamespace, metaUID, metaResourceVersion = 1, 3, 5, 6
	metaDeletionTimestamp                                 = 9
	podPhase, podConditionsField                          = 1, 2
	nodeConditionsField                                   = 4
	conditionType, conditionStatus                        = 1, 2
)

// fields yields the values of a string or message field without decoding the rest of a protobuf message.
func fields(message []byte, number protowire.Number) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for len(message) > 0 {
			got, kind, size := protowire.ConsumeField(message)
			if size < 0 {
				return
			}
			if got == number && kind == protowire.BytesType {
				if value, _ := protowire.ConsumeBytes(message[protowire.SizeTag(got):]); !yield(value) {
					return
				}
			}
			message = message[size:]
		}
	}
}

// field returns the first value at a path of field numbers, or nil.
func field(message []byte, path ...protowire.Number) []byte {
	if len(path) == 0 {
		return message
	}
	for value := range fields(message, path[0]) {
		return field(value, path[1:]...)
	}
	return nil
}

// unwrap returns the object in a Kubernetes protobuf envelope.
func unwrap(envelope []byte) []byte {
	return field(bytes.TrimPrefix(envelope, []byte("k8s\x00")), envelopeRaw)
}

// eventSplitter divides the body of a watch into events. It keeps no buffer between events.
type eventSplitter struct{ partial []byte }

// writeLines takes a part of a JSON watch.
func (s *eventSplitter) writeLines(data []byte, onEvent func([]byte)) {
	for line := range bytes.Lines(data) {
		if s.partial = append(s.partial, line...); line[len(line)-1] == '\n' {
			onEvent(s.partial)
			s.partial = nil
		}
	}
}

// write takes a part of a protobuf watch.
func (s *eventSplitter) write(data []byte, onEvent func([]byte)) {
	buffered := s.partial != nil
	if buffered {
		data = append(s.partial, data...)
	}
	for len(data) >= 4 {
		end := 4 + int(binary.BigEndian.Uint32(data))
		if end > len(data) {
			break
		}
		onEvent(data[4:end])
		data = data[end:]
	}
	switch {
	case len(data) == 0:
		s.partial = nil
	case buffered:
		s.partial = data
	default:
		s.partial = bytes.Clone(data)
	}
}

// hasCondition reports whether a condition of an encoded Pod or Node is true.
func hasCondition(object []byte, conditionsField protowire.Number, kind string) bool {
	for condition := range fields(field(object, objectStatus), conditionsField) {
		if string(field(condition, conditionType)) == kind {
			return string(field(condition, conditionStatus)) == "True"
		}
	}
	return false
}

// object is a JSON object.
type object = map[string]any

func write(method, path, apiVersion string, o testpods.Message) request {
	return request{method: method, path: path, contentType: runtime.ContentTypeProtobuf, body: testpods.EncodeAs(apiVersion, o)}
}

func patchStatus(path string, status any) request {
	body, _ := json.Marshal(object{"status": status}) // API types can always be encoded.
	return request{method: http.MethodPatch, path: path + "/status", contentType: string(types.StrategicMergePatchType), body: body}
}
