package objects

import (
	"bytes"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// Field numbers from upstream's generated.proto files. They are part of the API, and never change.
const (
	podSpecField, podStatusField = 2, 3

	nameField, namespaceField, labelsField = 1, 3, 11 // ObjectMeta

	restartPolicyField, serviceAccountNameField, nodeNameField = 3, 8, 10 // PodSpec
	hostNetworkField, hostnameField, schedulerNameField        = 11, 16, 19

	phaseField, podIPField, nominatedNodeNameField, podIPsField = 1, 6, 11, 12 // PodStatus
)

// nodeNameSelector is the field by which pods are indexed.
const nodeNameSelector = "spec.nodeName"

// podEnvelopePrefix starts every pod that is stored as unencrypted protobuf.
const podEnvelopePrefix = protobufMagic + "\x0a\x09\x0a\x02v1\x12\x03Pod"

// storedPod reads single fields from the protobuf of a pod, which is much cheaper than decoding it. It points into the
// value that it was parsed from.
type storedPod struct {
	storedProto
	value, spec, status []byte
}

// parseStoredPod returns false for anything but a pod in the layout that upstream's protobuf encoder writes.
func parseStoredPod(value []byte) (p storedPod, ok bool) {
	if p.storedProto, ok = splitStoredProto(value); !ok || string(p.envelopePrefix) != podEnvelopePrefix {
		return p, false
	}
	spec, rest, hasSpec := consumeField(p.afterMetadata, podSpecField)
	status, rest, hasStatus := consumeField(rest, podStatusField)
	p.value, p.spec, p.status = value, spec, status
	return p, hasSpec && hasStatus && len(rest) == 0
}

// visitFields calls f with the number and the content of each field of a message. The content has no tag and no length
// prefix. It returns false if the message is malformed.
func visitFields(message []byte, f func(number protowire.Number, content []byte)) bool {
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeTag(message)
		if n < 0 {
			return false
		}
		message = message[n:]
		var content []byte
		if kind == protowire.BytesType {
			content, n = protowire.ConsumeBytes(message)
		} else if n = protowire.ConsumeFieldValue(number, kind, message); n >= 0 {
			content = message[:n]
		}
		if n < 0 {
			return false
		}
		f(number, content)
		message = message[n:]
	}
	return true
}

// fieldContent returns the content of a field that is not repeated, or nil. ok is false if the message is malformed.
func fieldContent(message []byte, want protowire.Number) (found []byte, ok bool) {
	ok = visitFields(message, func(number protowire.Number, content []byte) {
		if number == want {
			found = content
		}
	})
	return found, ok
}

// appendLabels appends the pod's labels in the encoding of a packedMap. It returns false unless they are well-formed
// and sorted by key.
func (p *storedPod) appendLabels(b []byte) ([]byte, bool) {
	var previous []byte
	valid := true
	wellFormed := visitFields(p.metadataAfterRV, func(number protowire.Number, entry []byte) {
		if number != labelsField {
			return
		}
		key, rest, hasKey := consumeField(entry, 1)
		value, rest, hasValue := consumeField(rest, 2)
		valid = valid && hasKey && hasValue && len(rest) == 0 && bytes.Compare(previous, key) < 0
		b, previous = protowire.AppendBytes(protowire.AppendBytes(b, key), value), key
	})
	return b, wellFormed && valid
}

// selectableField returns the value that a field selector sees. It returns false if that needs the decoded pod: for an
// unknown field, and for an empty one that may get a default.
func (p *storedPod) selectableField(name string) (string, bool) {
	read := func(message []byte, number protowire.Number, hasDefault bool) (string, bool) {
		content, ok := fieldContent(message, number)
		return string(content), ok && (len(content) > 0 || !hasDefault)
	}
	switch name {
	case "metadata.name":
		return read(p.metadataBeforeRV, nameField, false)
	case "metadata.namespace":
		return read(p.metadataBeforeRV, namespaceField, false)
	case "spec.restartPolicy":
		return read(p.spec, restartPolicyField, true)
	case "spec.schedulerName":
		return read(p.spec, schedulerNameField, true)
	case "spec.serviceAccountName":
		return read(p.spec, serviceAccountNameField, true)
	case "spec.hostNetwork":
		content, ok := fieldContent(p.spec, hostNetworkField)
		enabled, _ := protowire.ConsumeVarint(content) // 0 if the field is missing
		return strconv.FormatBool(enabled != 0), ok
	case "status.phase":
		return read(p.status, phaseField, false)
	case "status.nominatedNodeName":
		return read(p.status, nominatedNodeNameField, false)
	case "status.podIP":
		ip, ok := p.podIP()
		return string(ip), ok
	}
	return "", false
}

// podIP returns status.podIP. It returns false if status.podIPs does not start with it, because defaulting then changes
// one of the two.
func (p *storedPod) podIP() (ip []byte, ok bool) {
	var first []byte
	hasList := false
	ok = visitFields(p.status, func(number protowire.Number, content []byte) {
		switch {
		case number == podIPField:
			ip = content
		case number == podIPsField && !hasList:
			hasList = true
			first, _ = fieldContent(content, 1)
		}
	})
	return ip, ok && bytes.Equal(ip, first)
}

// readStoredPod calls f with the stored bytes of v, which are only valid during the call, and returns its result. It
// returns false if v is not a pod in unencrypted protobuf, or has failed to decode.
func (r *Resource) readStoredPod(v *version, f func(storedPod) bool) bool {
	if r.podDefaults == nil || v.unreadable.Load() {
		return false
	}
	buffer := valueBuffers.Get().(*[]byte)
	defer valueBuffers.Put(buffer)
	p, ok := parseStoredPod(v.stored.ValueUsing(buffer))
	return ok && f(p)
}
