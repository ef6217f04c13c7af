package node

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/internal/syslog"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// receive reads from the next connection until it has the text.
func receive(t *testing.T, listener net.Listener, want string) net.Conn {
	t.Helper()
	conn, err := listener.Accept()
	must(t, err)
	must(t, conn.SetReadDeadline(time.Now().Add(time.Minute)))
	var got []byte
	for buffer := make([]byte, 1024); !strings.Contains(string(got), want); {
		n, err := conn.Read(buffer)
		if got = append(got, buffer[:n]...); err != nil {
			t.Fatalf("got %q and %v, want %q", got, err, want)
		}
	}
	return conn
}

func TestFeature_FollowsTheSettingOverTLS(t *testing.T) {
	t.Parallel()
	web := httptest.NewTLSServer(nil) // It only provides a certificate for 127.0.0.1.
	web.Close()
	listener, err := tls.Listen("tcp", "127.0.0.1:0", web.TLS)
	must(t, err)
	defer func() { must(t, listener.Close()) }()

	r := newRig(t, t.TempDir())
	var current atomic.Pointer[config.Config]
	current.Store(&config.Config{StateDir: r.dir})
	reloaded := make(chan struct{}, 1)
	node := &feature.Node{Name: "a", Log: slog.Default(), Config: func() config.Config { return *current.Load() }}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		if err := Feature(node, r.logs(), reloaded).Tasks[0].Run(ctx); !errors.Is(err, context.Canceled) {
			t.Errorf("the task ended with %v", err)
		}
	})
	reload := func(c config.Config) {
		c.StateDir = r.dir
		current.Store(&c)
		reloaded <- struct{}{}
		poll.Until(t, time.Minute, "the positions exist only with a server", func() bool {
			_, err := os.Stat(filepath.Join(r.dir, PositionsFile))
			return errors.Is(err, fs.ErrNotExist) == (c.ContainerLogSyslog == "")
		})
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw})
	reload(config.Config{ContainerLogSyslog: "tls://" + listener.Addr().String(), ContainerLogSyslogCA: string(ca)})
	r.write("stderr", "F", "hello")
	conn := receive(t, listener, "<30>1 2001-02-03T04:05:06Z a container - stderr - "+prefix+"hello")
	reload(config.Config{})
	must(t, conn.Close())
}

func TestSender_ReconnectsWithoutLosingALine(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, listener.Close()) }()
	s := sender{server: syslog.Server{Protocol: "tcp", Address: listener.Addr().String()}}
	defer s.close()
	for _, text := range []string{"first", "second"} {
		must(t, s.send(t.Context(), []syslog.Message{{Text: text}}))
		must(t, receive(t, listener, text).Close())
		poll.Until(t, time.Minute, "the sender notices the end", func() bool { return len(s.ended) > 0 })
	}
}

func TestSender_FailsIfTheServerTakesNothing(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, listener.Close()) }()
	s := sender{server: syslog.Server{Protocol: "tcp", Address: listener.Addr().String()}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	messages := make([]syslog.Message, 200) // They exceed the server's buffer, but not the sender's.
	for i := range messages {
		messages[i].Text = strings.Repeat("x", maxLineBytes)
	}
	if err := s.send(ctx, messages); err == nil {
		t.Error("got no error, want one for unacknowledged messages")
	}
}

func TestSender_FailsForAClosedUDPPort(t *testing.T) {
	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	must(t, err)
	s := sender{server: syslog.Server{Protocol: "udp", Address: socket.LocalAddr().String()}}
	must(t, s.send(t.Context(), []syslog.Message{{Text: "taken"}}))
	must(t, socket.Close())
	poll.Until(t, time.Minute, "a message is refused", func() bool { return s.send(t.Context(), []syslog.Message{{Text: "refused"}}) != nil })
}

func TestProblems_WarnOnlyAboutALastingFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p problems
		for _, step := range []struct {
			err  error
			want int
		}{{io.EOF, 0}, {nil, 0}, {io.EOF, 0}, {io.EOF, 1}, {nil, 0}} {
			p.setResult(step.err)
			time.Sleep(failureGrace / 2)
			if got := p.warnings("a"); len(got) != step.want {
				t.Errorf("got %v, want %d warnings", got, step.want)
			}
		}
	})
}
