package objects

import (
	"bytes"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// storedProto is a stored protobuf value, split at the point where a response needs the resource version inserted.
//
//	k8s\0  1: {1: apiVersion, 2: kind}  2: {1: {metadata … 6: resourceVersion …} spec and status}  3, 4: empty
type storedProto struct {
	apiVersion                     []byte
	object                         []byte // field 2 of the envelope
	envelopePrefix, envelopeSuffix []byte // the envelope before and after its field 2
	metadataBeforeRV               []byte // metadata before the resource version
	metadataAfterRV                []byte // metadata after the resource version
	afterMetadata                  []byte // the object after its metadata
}

const (
	protobufMagic        = "k8s\x00"
	resourceVersionField = 6
)

// consumeField reads the length-delimited field with the number want from the start of b.
func consumeField(b []byte, want protowire.Number) (content, rest []byte, ok bool) {
	number, kind, n := protowire.ConsumeTag(b)
	if n < 0 || number != want || kind != protowire.BytesType {
		return nil, nil, false
	}
	content, m := protowire.ConsumeBytes(b[n:])
	if m < 0 {
		return nil, nil, false
	}
	return content, b[n+m:], true
}

// splitStoredProto splits a stored value. It returns false for anything but upstream's protobuf encoding, such as JSON or
// encrypted data.
func splitStoredProto(value []byte) (s storedProto, ok bool) {
	b, ok := bytes.CutPrefix(value, []byte(protobufMagic))
	if !ok {
		return s, false
	}
	kind, b, ok1 := consumeField(b, 1)
	s.envelopePrefix = value[:len(value)-len(b)]
	object, tail, ok2 := consumeField(b, 2)
	metadata, rest, ok3 := consumeField(object, 1)
	apiVersion, _, ok4 := consumeField(kind, 1)
	if !ok1 || !ok2 || !ok3 || !ok4 {
		return s, false
	}
	s.apiVersion, s.object, s.envelopeSuffix, s.afterMetadata = apiVersion, object, tail, rest
	for b = metadata; len(b) > 0; {
		number, _, n := protowire.ConsumeField(b)
		if n < 0 {
			break
		}
		if number == resourceVersionField {
			s.metadataBeforeRV, s.metadataAfterRV = metadata[:len(metadata)-len(b)], b[n:]
			return s, true
		}
		b = b[n:]
	}
	return s, false
}

// markVerified records that the stored bytes of v, split as s, matched an encoder's output. It returns their API
// version.
func (r *Resource) markVerified(v *version, s *storedProto) string {
	shared := r.lastAPIVersion.Load()
	if shared == nil || *shared != string(s.apiVersion) {
		shared = new(string(s.apiVersion))
		r.lastAPIVersion.Store(shared)
	}
	v.size.Store(int32(s.objectSize(v.rev)))
	v.verifiedAPIVersion.Store(shared)
	return *shared
}

// encodedSizes returns the encoded sizes of the metadata and the object, for a resource version with the given number of
// digits.
func (s *storedProto) encodedSizes(digits int) (metadata, object int) {
	metadata = len(s.metadataBeforeRV) + 2 + digits + len(s.metadataAfterRV)
	return metadata, 1 + protowire.SizeBytes(metadata) + len(s.afterMetadata)
}

func (s *storedProto) objectSize(rev int64) int {
	var digits [20]byte
	_, n := s.encodedSizes(len(strconv.AppendInt(digits[:0], rev, 10)))
	return n
}

// appendObject appends the object with resource version rev, encoded as a list item.
func (s *storedProto) appendObject(b []byte, rev int64) []byte {
	var digits [20]byte
	version := strconv.AppendInt(digits[:0], rev, 10)
	metadata, _ := s.encodedSizes(len(version))
	b = protowire.AppendVarint(protowire.AppendTag(b, 1, protowire.BytesType), uint64(metadata))
	b = protowire.AppendBytes(protowire.AppendTag(append(b, s.metadataBeforeRV...), resourceVersionField, protowire.BytesType), version)
	return append(append(b, s.metadataAfterRV...), s.afterMetadata...)
}

// appendEnvelope appends the object with resource version rev, in the envelope of a standalone object.
func (s *storedProto) appendEnvelope(b []byte, rev int64) []byte {
	b = protowire.AppendVarint(protowire.AppendTag(append(b, s.envelopePrefix...), 2, protowire.BytesType), uint64(s.objectSize(rev)))
	return append(s.appendObject(b, rev), s.envelopeSuffix...)
}
