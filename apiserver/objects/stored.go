package objects

import (
	"bytes"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
)

// stored is a value of the store in protobuf, cut where an answer differs from it: it has no resource version.
//
//	k8s\0  1: {1: apiVersion, 2: kind}  2: {1: {metadata … 6: resourceVersion …} spec and status}  3, 4: empty
type stored struct {
	apiVersion []byte
	head, tail []byte // of the envelope, around its field 2
	early      []byte // metadata before the resource version
	late       []byte // and after it
	rest       []byte // of the object, after the metadata
}

const (
	magic                = "k8s\x00"
	resourceVersionField = 6
)

// field takes the field with a number and a length from the beginning of b.
func field(b []byte, want protowire.Number) (content, rest []byte, ok bool) {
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

// cutStored says no to all that is not as upstream's marshallers write it: JSON, and what is encrypted.
func cutStored(value []byte) (s stored, ok bool) {
	b, ok := bytes.CutPrefix(value, []byte(magic))
	if !ok {
		return s, false
	}
	kind, b, ok1 := field(b, 1)
	s.head = value[:len(value)-len(b)]
	object, tail, ok2 := field(b, 2)
	metadata, rest, ok3 := field(object, 1)
	apiVersion, _, ok4 := field(kind, 1)
	if !ok1 || !ok2 || !ok3 || !ok4 {
		return s, false
	}
	s.apiVersion, s.tail, s.rest = apiVersion, tail, rest
	for b = metadata; len(b) > 0; {
		number, _, n := protowire.ConsumeField(b)
		if n < 0 {
			break
		}
		if number == resourceVersionField {
			s.early, s.late = metadata[:len(metadata)-len(b)], b[n:]
			return s, true
		}
		b = b[n:]
	}
	return s, false
}

// trust notes that v's stored bytes, which s is of, were seen to be what an encoder gives. It returns their API version.
func (r *Resource) trust(v *version, s *stored) string {
	shared, ok := r.apiVersions.Load(string(s.apiVersion))
	if !ok {
		shared, _ = r.apiVersions.LoadOrStore(string(s.apiVersion), new(string(s.apiVersion)))
	}
	v.size.Store(int32(s.objectSize(v.rev)))
	v.asStored.Store(shared.(*string))
	return *shared.(*string)
}

// sizes are those of the metadata and of the object, with a resource version of so many digits.
func (s *stored) sizes(digits int) (metadata, object int) {
	metadata = len(s.early) + 2 + digits + len(s.late)
	return metadata, 1 + protowire.SizeBytes(metadata) + len(s.rest)
}

func (s *stored) objectSize(rev int64) int {
	var digits [20]byte
	_, n := s.sizes(len(strconv.AppendInt(digits[:0], rev, 10)))
	return n
}

// appendObject appends the object at a revision, as an item of a list has it.
func (s *stored) appendObject(b []byte, rev int64) []byte {
	var digits [20]byte
	version := strconv.AppendInt(digits[:0], rev, 10)
	metadata, _ := s.sizes(len(version))
	b = protowire.AppendVarint(protowire.AppendTag(b, 1, protowire.BytesType), uint64(metadata))
	b = protowire.AppendBytes(protowire.AppendTag(append(b, s.early...), resourceVersionField, protowire.BytesType), version)
	return append(append(b, s.late...), s.rest...)
}

// appendEnvelope appends the object at a revision as it is sent alone.
func (s *stored) appendEnvelope(b []byte, rev int64) []byte {
	b = protowire.AppendVarint(protowire.AppendTag(append(b, s.head...), 2, protowire.BytesType), uint64(s.objectSize(rev)))
	return append(s.appendObject(b, rev), s.tail...)
}
