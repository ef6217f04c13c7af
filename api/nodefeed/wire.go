package nodefeed

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"
)

// Path is the URL path of the feed. Only nodes may GET it.
const Path = "/tripod/v1/nodes"

const (
	// positionHeader carries a Position: the revision and then the digests, as big-endian 64-bit numbers in base64.
	positionHeader = "Tripod-Node-Position"
	// settingsHeader carries the digest of the node's settings in decimal, or 0. Without it, a peer of 0.2.0 sends none.
	settingsHeader = "Tripod-Node-Settings"
	contentType    = "application/vnd.tripod.nodes"

	bucketCount = 256
	// heartbeatInterval is shorter than the silence after which noded sends an HTTP/2 PING. Heartbeats to a group of
	// nodes cost a peer much less than answers to PINGs that arrive one by one.
	heartbeatInterval = 1800 * time.Millisecond
	// A node disconnects after idleTimeout without a frame.
	idleTimeout = 2 * time.Minute
)

// MaxUplinkPayloadBytes limits the payload of a frame from a node.
const MaxUplinkPayloadBytes = 256 << 10

// The response and the optional request body are sequences of frames.
// A frame has a kind (1 byte), a bucket (1), a value (8), the length of its payload
// (4) and the payload. Numbers are big-endian. Frames of an unknown kind are skipped.
const (
	frameHeaderBytes = 14
	maxPayloadBytes  = 256 << 20 // also after decompression

	// In these frames, the value is the digest that the bucket has after the frame.
	frameBucket = 'B' // replaces a bucket; the payload is a protobuf NodeList, compressed with DEFLATE
	frameSet    = 'S' // adds or replaces Nodes; the payload is a protobuf NodeList
	frameDelete = 'D' // the payload is the name of a deleted Node

	// frameCommit ends a batch. Its value is a store revision that is at least as new as everything sent so far.
	frameCommit    = 'C'
	frameHeartbeat = 'H'

	// These frames are not part of a batch. The payload of frameReadiness lists the kinds that the node may send.
	frameReadiness = 'R' // the value is 1 if the peer is ready; every stream begins with this frame
	frameSettings  = 'T' // the payload is Settings in JSON, and the value is its digest
	frameMaxAge    = 'E' // ends the stream; the node reconnects at once
)

// Frame is one message in either direction. Its kind defines the meaning of the other fields.
type Frame struct {
	Kind, Bucket byte
	Value        uint64
	Payload      []byte
}

// Append appends the encoded frame to b.
func (f Frame) Append(b []byte) []byte { return appendFrame(b, f.Kind, f.Bucket, f.Value, f.Payload) }

// readFrameHeader returns a frame without its payload, and the length of the payload.
func readFrameHeader(r io.Reader, limit uint32) (Frame, uint32, error) {
	var header [frameHeaderBytes]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return Frame{}, 0, err
	}
	length := binary.BigEndian.Uint32(header[10:])
	if length > limit {
		return Frame{}, 0, fmt.Errorf("a frame has %d bytes, and the limit is %d", length, limit)
	}
	return Frame{Kind: header[0], Bucket: header[1], Value: binary.BigEndian.Uint64(header[2:])}, length, nil
}

func (f *Frame) readPayload(r io.Reader, length uint32) error {
	f.Payload = make([]byte, length)
	_, err := io.ReadFull(r, f.Payload)
	return err
}

func appendFrame(b []byte, kind, bucket byte, value uint64, payload []byte) []byte {
	b = binary.BigEndian.AppendUint64(append(b, kind, bucket), value)
	return append(binary.BigEndian.AppendUint32(b, uint32(len(payload))), payload...)
}

func bucketOf(name string) byte { return sha256.Sum256([]byte(name))[0] }

// Position describes what a node has received. The zero value means nothing.
type Position struct {
	revision int64
	digests  [bucketCount]uint64 // zero for an empty bucket
}

func (p *Position) encode() string {
	b := binary.BigEndian.AppendUint64(nil, uint64(p.revision))
	for _, digest := range p.digests {
		b = binary.BigEndian.AppendUint64(b, digest)
	}
	return base64.StdEncoding.EncodeToString(b)
}

func parsePosition(header string) (*Position, error) {
	p := &Position{}
	if header == "" {
		return p, nil
	}
	b, err := base64.StdEncoding.DecodeString(header)
	if err != nil || len(b) != 8*(1+bucketCount) {
		return nil, errors.New("the header " + positionHeader + " is invalid: omit it to receive all Nodes")
	}
	p.revision = int64(binary.BigEndian.Uint64(b))
	for i := range p.digests {
		p.digests[i] = binary.BigEndian.Uint64(b[8*(1+i):])
	}
	return p, nil
}
