package nodestream

import (
	"bytes"
	"encoding/binary"
	"io"
	"sync/atomic"

	"github.com/moby/spdystream/spdy"
	corev1 "k8s.io/api/core/v1"
)

const (
	// maxSetupBytes is how much of a client's input is searched. Opening all streams takes a few hundred bytes.
	maxSetupBytes = 64 << 10
	// These limits bound the memory for decompressed headers.
	maxHeaderBytes, maxHeaderCount = 4 << 10, 32
)

// errorStreamFinder learns from a client's frames which SPDY stream carries the exit status. client-go opens that stream
// first, but other clients begin with stdin or stdout. One goroutine calls scan; any may read id.
type errorStreamFinder struct {
	id atomic.Uint32 // 0 until the client has opened the stream

	done         bool
	scannedBytes int
	partialFrame []byte       // an incomplete frame
	frames       bytes.Buffer // the input of framer
	framer       *spdy.Framer // keeps the state of the header compression
}

// scan takes the next bytes of the client's input.
func (f *errorStreamFinder) scan(p []byte) {
	if f.done {
		return
	}
	f.scannedBytes += len(p)
	f.partialFrame = append(f.partialFrame, p...)
	for !f.done {
		frame, ok := nextFrame(f.partialFrame)
		if !ok {
			break
		}
		f.partialFrame = f.partialFrame[len(frame):]
		if isControlFrame(frame, typeSynStream) {
			f.done = f.decode(frame) != nil || f.id.Load() != 0
		}
	}
	if f.done = f.done || f.scannedBytes > maxSetupBytes; f.done {
		f.partialFrame, f.framer = nil, nil
	}
}

func (f *errorStreamFinder) decode(synStream []byte) (err error) {
	if f.framer == nil {
		f.framer, err = spdy.NewFramerWithOptions(io.Discard, &f.frames, spdy.WithMaxHeaderFieldSize(maxHeaderBytes), spdy.WithMaxHeaderCount(maxHeaderCount))
		if err != nil {
			return err
		}
	}
	f.frames.Write(synStream)
	frame, err := f.framer.ReadFrame()
	if syn, ok := frame.(*spdy.SynStreamFrame); ok && syn.Headers.Get(corev1.StreamType) == corev1.StreamTypeError {
		f.id.Store(uint32(syn.StreamId))
	}
	return err
}

func isControlFrame(frame []byte, frameType uint16) bool {
	return frame[0]&controlBit != 0 && binary.BigEndian.Uint16(frame[2:]) == frameType
}
