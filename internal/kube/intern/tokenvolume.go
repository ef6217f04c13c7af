package intern

import (
	"bytes"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
)

const (
	tokenVolumePrefix = "kube-api-access-"
	// MaskedTokenVolume replaces the random name that admission gives to a pod's token volume, and has the same length. It
	// is not a valid name, so no other volume has it, and the API server rejects a pod that contains it.
	MaskedTokenVolume = tokenVolumePrefix + "*****"
)

// Protobuf field numbers. They are part of the API, and never change.
const (
	specField, statusField = 2, 3 // Pod

	volumesField, containersField, nodeNameField  = 1, 2, 10 // PodSpec
	initContainersField, ephemeralContainersField = 20, 34

	containerStatusesField, initContainerStatusesField, ephemeralContainerStatusesField = 8, 10, 13 // PodStatus

	nameField            = 1  // Volume, VolumeMount and VolumeMountStatus
	volumeSourceField    = 2  // Volume
	projectedField       = 26 // VolumeSource
	ephemeralCommonField = 1  // EphemeralContainer
	mountsField          = 9  // Container and EphemeralContainerCommon
	statusMountsField    = 12 // ContainerStatus
)

var podBuffers = sync.Pool{New: func() any { return new([]byte) }}

// DecodeMaskedPod is like DecodePod, but renames the token volume of a bound pod, and its mounts, to MaskedTokenVolume.
// Replicas then share their containers and volumes. The result cannot be sent in an update, so use a patch. Pods without
// a node are unchanged, because the scheduler sends them to extenders, which may update them.
func (s *Objects) DecodeMaskedPod(raw []byte, resourceVersion string) (*corev1.Pod, error) {
	buffer := podBuffers.Get().(*[]byte)
	defer podBuffers.Put(buffer)
	*buffer = append((*buffer)[:0], raw...)
	maskTokenVolume(*buffer)
	return s.DecodePod(*buffer, resourceVersion)
}

// maskTokenVolume modifies an encoded pod in place. It follows the message structure, because other fields, such as a
// label or the name of a Secret, may contain the same text.
func maskTokenVolume(pod []byte) {
	spec := fieldPayload(pod, specField)
	name := tokenVolumeName(spec)
	if name == nil || len(fieldPayload(spec, nodeNameField)) == 0 {
		return
	}
	visitPayloads(spec, func(number protowire.Number, container []byte) {
		switch number {
		case containersField, initContainersField:
			maskMounts(container, mountsField, name)
		case ephemeralContainersField:
			maskMounts(fieldPayload(container, ephemeralCommonField), mountsField, name)
		}
	})
	visitPayloads(fieldPayload(pod, statusField), func(number protowire.Number, status []byte) {
		if number == containerStatusesField || number == initContainerStatusesField || number == ephemeralContainerStatusesField {
			maskMounts(status, statusMountsField, name)
		}
	})
	copy(name, MaskedTokenVolume)
}

// tokenVolumeName returns the part of spec that holds the name of the first token volume, or nil.
func tokenVolumeName(spec []byte) []byte {
	for volumes, _ := cutField(&spec, volumesField); ; {
		volume, ok := cutPayload(&volumes)
		if !ok {
			return nil
		}
		name := fieldPayload(volume, nameField)
		if len(name) == len(MaskedTokenVolume) && bytes.HasPrefix(name, []byte(tokenVolumePrefix)) &&
			firstFieldNumber(fieldPayload(volume, volumeSourceField)) == projectedField {
			return name
		}
	}
}

func maskMounts(container []byte, field protowire.Number, volume []byte) {
	visitPayloads(container, func(number protowire.Number, mount []byte) {
		if number != field {
			return
		}
		if name := fieldPayload(mount, nameField); bytes.Equal(name, volume) {
			copy(name, MaskedTokenVolume)
		}
	})
}

// visitPayloads calls f with the contents of each length-delimited field. It stops at malformed data.
func visitPayloads(message []byte, f func(protowire.Number, []byte)) {
	for n := fieldLen(message); n > 0; n = fieldLen(message) {
		field := message[:n]
		if payload, ok := cutPayload(&field); ok {
			f(firstFieldNumber(message), payload)
		}
		message = message[n:]
	}
}
