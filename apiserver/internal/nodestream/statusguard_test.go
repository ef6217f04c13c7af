package nodestream

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
)

const (
	upgradeV4   = "HTTP/1.1 101 Switching Protocols\r\nX-Stream-Protocol-Version: v4.channel.k8s.io\r\n\r\n"
	stdoutFrame = "\x00\x00\x00\x03\x00\x00\x00\x04data"
)

func TestStatusGuard_WhatTheClientReceives(t *testing.T) {
	const (
		upgradeV2 = "HTTP/1.1 101 Switching Protocols\r\nX-Stream-Protocol-Version: v2.channel.k8s.io\r\n\r\n"
		refusal   = "HTTP/1.1 400 Bad Request\r\n\r\nno"
		status    = "\x00\x00\x00\x01\x00\x00\x00\x02{}"
		reset     = "\x80\x03\x00\x03\x00\x00\x00\x08\x00\x00\x00\x01\x00\x00\x00\x05"
	)
	failure := string(failureFrame())
	for name, c := range map[string]struct{ fromNode, want string }{
		"a complete stream":           {upgradeV4 + stdoutFrame + status + reset, upgradeV4 + stdoutFrame + status + reset},
		"cut between frames":          {upgradeV4 + stdoutFrame, upgradeV4 + stdoutFrame + failure},
		"cut within a frame":          {upgradeV4 + stdoutFrame + stdoutFrame[:10], upgradeV4 + stdoutFrame + failure},
		"cut within the status":       {upgradeV4 + status[:9], upgradeV4 + failure},
		"reset without a status":      {upgradeV4 + reset, upgradeV4 + failure + reset},
		"a protocol without a status": {upgradeV2 + stdoutFrame, upgradeV2 + stdoutFrame},
		"a refusal":                   {refusal, refusal},
	} {
		for _, chunk := range []int{1, 7, len(c.fromNode)} {
			server, client := net.Pipe()
			go func() {
				g := newStatusGuard(t.Context(), server)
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

func TestStatusGuard_ServerStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopping, stop := context.WithCancel(t.Context())
		server, client := net.Pipe()
		go func() {
			_, _ = io.WriteString(newStatusGuard(stopping, server), upgradeV4+stdoutFrame) // a failure shows in what the client gets
			stop()
		}()
		if got, err := io.ReadAll(client); err != nil || string(got) != upgradeV4+stdoutFrame+string(failureFrame()) {
			t.Errorf("got %q, %v, want the output and then a failure status", got, err)
		}
	})
}
