package podtable

import (
	"maps"
	"slices"
	"sync"

	corev1 "k8s.io/api/core/v1"
)

// Encoding provides the protobuf of one version of a pod, without Kubernetes' envelope. It must return the same bytes
// for as long as it is reachable, so it cannot depend on a lookup or on an encryption key.
type Encoding interface {
	// Protobuf may use *buffer for its result, which the caller must not modify.
	Protobuf(buffer *[]byte) []byte
}

// Bytes is an Encoding that holds the protobuf itself.
type Bytes []byte

// Protobuf implements Encoding.
func (b Bytes) Protobuf(*[]byte) []byte { return b }

// Table creates rows, and holds what they share. The zero value is ready to use, and it is safe for concurrent use.
type Table struct {
	metadata  sharedValues[sharedMeta]
	templates sharedValues[corev1.Pod]
	recent    recentPods
}

var parsers = sync.Pool{New: func() any { return new(rowParser) }}

// NewRow returns the row of a pod that has all its defaults. raw is the result of encoding.Protobuf, and is not kept.
// NewRow refuses some malformed encodings that the generated decoder tolerates. Such a pod must be encoded again.
func (t *Table) NewRow(raw []byte, encoding Encoding, revision int64) (*Row, error) {
	parser := parsers.Get().(*rowParser)
	defer parsers.Put(parser)
	row, err := parser.parse(raw, revision)
	if err != nil {
		return nil, err
	}
	if row.sharedMeta, err = t.metadata.get(parser.meta, (*sharedMeta).Unmarshal); err != nil {
		return nil, err
	}
	if row.Template, err = t.templates.get(parser.template, decodeTemplate); err != nil {
		return nil, err
	}
	row.encoding, row.recent = encoding, &t.recent
	return row, nil
}

// decodeTemplate lets equal resource lists share one map. The status repeats those of the spec, and they would otherwise
// be most of a template's memory.
func decodeTemplate(template *corev1.Pod, encoded []byte) error {
	if err := template.Unmarshal(encoded); err != nil {
		return err
	}
	seen := make([]corev1.ResourceList, 0, 16)
	share := func(list *corev1.ResourceList) {
		if i := slices.IndexFunc(seen, func(other corev1.ResourceList) bool { return maps.Equal(other, *list) }); i >= 0 {
			*list = seen[i]
		} else if len(seen) < cap(seen) {
			seen = append(seen, *list)
		}
	}
	shareBoth := func(resources *corev1.ResourceRequirements) {
		if resources != nil {
			share(&resources.Requests)
			share(&resources.Limits)
		}
	}
	for i := range template.Spec.Containers {
		shareBoth(&template.Spec.Containers[i].Resources)
	}
	status := &template.Status
	for i := range status.ContainerStatuses {
		share(&status.ContainerStatuses[i].AllocatedResources)
		shareBoth(status.ContainerStatuses[i].Resources)
	}
	share(&status.AllocatedResources)
	shareBoth(status.Resources)
	return nil
}
