package nodestream

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"k8s.io/apimachinery/pkg/util/remotecommand"
)

// The SPDY/3.1 framing. Every frame has a header of 8 bytes, whose last three are the length of the rest. A data frame
// starts with its stream ID, a control frame with a set high bit and, in bytes 2 and 3, its type.
const (
	frameHeaderSize = 8
	controlBit      = 0x80
	flagFin         = 0x01
	typeSynStream   = 1
	typeSynReply    = 2
	typeResetStream = 3
	typeGoAway      = 7
)

const (
	connectionLostStatus = `{"kind":"Status","apiVersion":"v1","status":"Failure","code":503,"reason":"ServiceUnavailable",` +
		`"message":"the connection to the container was lost before the command's exit status arrived; its output may be incomplete"}`
	// statusPrefix is sent on the error stream as soon as that is open. client-go takes an error stream that ends empty for
	// a success, and cannot tell a lost connection from a closed stream. A space before the status is valid JSON and a
	// space alone is not, so the client fails even if this process is killed and can send nothing more.
	statusPrefix = " "
	// closeLingerTimeout is how long a client may take to read the end of a stream. Closing a socket with unread input resets it, which
	// discards output that has not been sent yet.
	closeLingerTimeout = time.Minute
)

// statusGuard is the connection to the client of an exec or attach over SPDY. The node's response is written to it. If
// that ends without an exit status, the guard sends a failure status of its own.
type statusGuard struct {
	net.Conn
	unregister  func() bool
	finished    atomic.Bool
	errorStream errorStreamFinder

	mu                sync.Mutex
	pendingOutput     []byte // an incomplete HTTP header or frame; the client gets only whole ones
	upgraded          bool   // the HTTP header has been passed on
	exitStatusPending bool   // the protocol promises an exit status, and none has been sent
}

func newStatusGuard(stopping context.Context, conn net.Conn) *statusGuard {
	g := &statusGuard{Conn: conn}
	g.unregister = context.AfterFunc(stopping, g.finish)
	return g
}

// Read returns nothing once finish has begun to discard the client's input: the node must not get a stream with gaps.
func (g *statusGuard) Read(p []byte) (int, error) {
	n, err := g.Conn.Read(p)
	if g.finished.Load() {
		return 0, io.EOF
	}
	g.errorStream.scan(p[:n])
	return n, err
}

func (g *statusGuard) Write(p []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.upgraded && !g.exitStatusPending && len(g.pendingOutput) == 0 {
		return g.Conn.Write(p)
	}
	g.pendingOutput = append(g.pendingOutput, p...)
	whole := 0 // bytes of pending that can be passed on
	if !g.upgraded {
		header, _, found := bytes.Cut(g.pendingOutput, []byte("\r\n\r\n"))
		if !found {
			return len(p), nil
		}
		// Before version 4, a command that succeeds sends no status.
		g.exitStatusPending = bytes.HasPrefix(header, []byte("HTTP/1.1 101")) &&
			(bytes.Contains(header, []byte(remotecommand.StreamProtocolV4Name)) || bytes.Contains(header, []byte(remotecommand.StreamProtocolV5Name)))
		g.upgraded, whole = true, len(header)+4
	}
	for g.exitStatusPending {
		frame, ok := nextFrame(g.pendingOutput[whole:])
		if !ok {
			break
		}
		size := len(frame)
		switch id := g.errorStream.id.Load(); {
		case id == 0: // the client has not opened the error stream yet
		case isExitStatusFrame(frame, id):
			g.exitStatusPending = false
		case endsStream(frame, id):
			g.pendingOutput = slices.Insert(g.pendingOutput, whole, dataFrame(id, flagFin, connectionLostStatus)...)
			g.exitStatusPending = false
		case isControlFrame(frame, typeSynReply) && controlStreamID(frame) == id:
			prefix := dataFrame(id, 0, statusPrefix)
			g.pendingOutput = slices.Insert(g.pendingOutput, whole+size, prefix...)
			size += len(prefix)
		}
		whole += size
	}
	if !g.exitStatusPending {
		whole = len(g.pendingOutput)
	}
	if whole == 0 {
		return len(p), nil
	}
	_, err := g.Conn.Write(g.pendingOutput[:whole])
	g.pendingOutput = append(g.pendingOutput[:0], g.pendingOutput[whole:]...)
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

// Close sends the failure status if one is due, and closes the connection.
func (g *statusGuard) Close() error {
	g.unregister()
	g.finish()
	return nil
}

func (g *statusGuard) finish() {
	if g.finished.Swap(true) {
		return
	}
	// A client that is blocked in a write might never read the status.
	go func() {
		_, _ = io.Copy(io.Discard, g.Conn)
		g.mu.Lock()
		defer g.mu.Unlock()
		_ = g.Conn.Close()
	}()
	g.mu.Lock()
	defer g.mu.Unlock()
	if id := g.errorStream.id.Load(); g.exitStatusPending && id != 0 {
		_, _ = g.Conn.Write(dataFrame(id, flagFin, connectionLostStatus)) // it fails only if the client has gone
	}
	g.exitStatusPending, g.pendingOutput = false, nil
	if half, ok := g.Conn.(interface{ CloseWrite() error }); !ok || half.CloseWrite() != nil || g.SetReadDeadline(time.Now().Add(closeLingerTimeout)) != nil {
		_ = g.Conn.Close()
	}
}

// nextFrame returns the frame at the start of b, or false if it is not complete.
func nextFrame(b []byte) ([]byte, bool) {
	if len(b) < frameHeaderSize {
		return nil, false
	}
	size := frameHeaderSize + int(binary.BigEndian.Uint32(b[4:])&0xffffff)
	if len(b) < size {
		return nil, false
	}
	return b[:size], true
}

func isExitStatusFrame(frame []byte, errorStreamID uint32) bool {
	return binary.BigEndian.Uint32(frame) == errorStreamID && len(frame) > frameHeaderSize
}

func endsStream(frame []byte, id uint32) bool {
	if frame[0]&controlBit == 0 {
		return binary.BigEndian.Uint32(frame) == id && frame[4]&flagFin != 0
	}
	return isControlFrame(frame, typeGoAway) || isControlFrame(frame, typeResetStream) && controlStreamID(frame) == id
}

// controlStreamID returns the stream that a SYN_REPLY or RST_STREAM frame is about, or 0 if the frame is too short.
func controlStreamID(frame []byte) uint32 {
	if len(frame) < frameHeaderSize+4 {
		return 0
	}
	return binary.BigEndian.Uint32(frame[frameHeaderSize:])
}

func dataFrame(id, flags uint32, data string) []byte {
	frame := binary.BigEndian.AppendUint32(nil, id)
	frame = binary.BigEndian.AppendUint32(frame, flags<<24|uint32(len(data)))
	return append(frame, data...)
}
