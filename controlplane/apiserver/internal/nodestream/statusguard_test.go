package nodestream

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/moby/spdystream/spdy"
)

const (
	upgradeV4   = "HTTP/1.1 101 Switching Protocols\r\nX-Stream-Protocol-Version: v4.channel.k8s.io\r\n\r\n"
	stdoutFrame = "\x00\x00\x00\x03\x00\x00\x00\x04data"
)

// openedGuard returns a guard whose client has opened streams of these types, with the IDs 1, 3 and so on.
func openedGuard(stopping context.Context, t *testing.T, streamTypes ...string) (*statusGuard, net.Conn) {
	t.Helper()
	var input bytes.Buffer
	framer, err := spdy.NewFramer(&input, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i, streamType := range streamTypes {
		if err := framer.WriteFrame(&spdy.SynStreamFrame{StreamId: spdy.StreamId(2*i + 1), Headers: http.Header{"Streamtype": {streamType}}}); err != nil {
			t.Fatal(err)
		}
	}
	server, client := net.Pipe()
	g := newStatusGuard(stopping, server)
	go func() { _, _ = client.Write(input.Bytes()) }() // a failure shows in the read below
	if _, err := io.ReadFull(iotest.OneByteReader(g), make([]byte, input.Len())); err != nil {
		t.Fatal(err)
	}
	return g, client
}

func TestStatusGuard_WhatTheClientReceives(t *testing.T) {
	const (
		upgradeV2 = "HTTP/1.1 101 Switching Protocols\r\nX-Stream-Protocol-Version: v2.channel.k8s.io\r\n\r\n"
		refusal   = "HTTP/1.1 400 Bad Request\r\n\r\nno"
		status    = "\x00\x00\x00\x01\x00\x00\x00\x02{}"
		reset     = "\x80\x03\x00\x03\x00\x00\x00\x08\x00\x00\x00\x01\x00\x00\x00\x05"
		reply     = "\x80\x03\x00\x02\x00\x00\x00\x04\x00\x00\x00\x01"
		prefix    = "\x00\x00\x00\x01\x00\x00\x00\x01 "
	)
	failure := string(dataFrame(1, flagFin, connectionLostStatus))
	for name, c := range map[string]struct{ fromNode, want string }{
		"a complete stream":           {upgradeV4 + reply + stdoutFrame + status + reset, upgradeV4 + reply + prefix + stdoutFrame + status + reset},
		"cut between frames":          {upgradeV4 + stdoutFrame, upgradeV4 + stdoutFrame + failure},
		"cut within a frame":          {upgradeV4 + stdoutFrame + stdoutFrame[:10], upgradeV4 + stdoutFrame + failure},
		"cut within the status":       {upgradeV4 + status[:9], upgradeV4 + failure},
		"reset without a status":      {upgradeV4 + reset, upgradeV4 + failure + reset},
		"a protocol without a status": {upgradeV2 + reply + stdoutFrame, upgradeV2 + reply + stdoutFrame},
		"a refusal":                   {refusal, refusal},
	} {
		for _, chunk := range []int{1, 7, len(c.fromNode)} {
			g, client := openedGuard(t.Context(), t, "error", "stdout")
			go func() {
				for i := 0; i < len(c.fromNode); i += chunk {
					_, _ = io.WriteString(g, c.fromNode[i:min(i+chunk, len(c.fromNode))]) // a failure shows in what the client gets
				}
				_ = g.Close()
			}()
			if got, err := io.ReadAll(client); err != nil || string(got) != c.want {
				t.Errorf("%s, in writes of %d bytes: got %q, %v, want %q", name, chunk, got, err, c.want)
			}
		}
	}
}

func TestStatusGuard_ClientOpensStdoutFirst(t *testing.T) {
	const (
		replies = upgradeV4 + "\x80\x03\x00\x02\x00\x00\x00\x04\x00\x00\x00\x01" + "\x80\x03\x00\x02\x00\x00\x00\x04\x00\x00\x00\x03"
		output  = "\x00\x00\x00\x01\x01\x00\x00\x04data"
	)
	g, client := openedGuard(t.Context(), t, "stdout", "error")
	go func() {
		_, _ = io.WriteString(g, replies+output) // a failure shows in what the client gets
		_ = g.Close()
	}()
	want := replies + string(dataFrame(3, 0, " ")) + output + string(dataFrame(3, flagFin, connectionLostStatus))
	if got, err := io.ReadAll(client); err != nil || string(got) != want {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}

func TestStatusGuard_ServerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopping, stop := context.WithCancel(t.Context())
		g, client := openedGuard(stopping, t, "error", "stdout")
		go func() {
			_, _ = io.WriteString(g, upgradeV4+stdoutFrame) // a failure shows in what the client gets
			stop()
		}()
		if got, err := io.ReadAll(client); err != nil || string(got) != upgradeV4+stdoutFrame+string(dataFrame(1, flagFin, connectionLostStatus)) {
			t.Errorf("got %q, %v, want the output and then a failure status", got, err)
		}
	})
}
