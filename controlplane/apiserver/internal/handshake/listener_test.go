package handshake

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http/httptest"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// helloListener accepts connections whose client sends hello and then stalls.
type helloListener struct {
	net.Listener
	hello []byte
}

func (l helloListener) Accept() (net.Conn, error) {
	return &helloConn{unread: l.hello, closed: make(chan struct{})}, nil
}

type helloConn struct {
	net.Conn
	unread, written []byte
	closed          chan struct{}
}

func (c *helloConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		<-c.closed
		return 0, net.ErrClosed
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *helloConn) Write(p []byte) (int, error) {
	c.written = append(c.written, p...)
	return 0, net.ErrClosed
}

func (c *helloConn) Close() error {
	select {
	case <-c.closed:
	default:
		close(c.closed)
	}
	return nil
}

func TestLimit_SecondHandshakeWaits(t *testing.T) {
	read := func(c net.Conn) { _, _ = c.Read(make([]byte, 8)) }
	for name, next := range map[string]func(first net.Conn){
		"until the first has answered":         func(c net.Conn) { _, _ = c.Write([]byte{1}) },
		"until the first is closed":            func(c net.Conn) { _ = c.Close() },
		"until the first waits for its client": func(c net.Conn) { go read(c) },
		"for a limited time":                   func(net.Conn) { time.Sleep(maxWait) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := Limit(helloListener{hello: []byte("hello")}, 1)
				first, _ := l.Accept()
				second, _ := l.Accept()
				read(first)
				var started atomic.Bool
				go func() { read(second); started.Store(true) }()
				if synctest.Wait(); started.Load() {
					t.Error("two handshakes run with one slot")
				}
				next(first)
				if synctest.Wait(); !started.Load() {
					t.Error("the second handshake still waits")
				}
				_, _ = first.Close(), second.Close()
				if got := len(l.(listener).slots); got != 0 {
					t.Errorf("got %d slots in use at the end, want none", got)
				}
			})
		})
	}
}

// BenchmarkStorm answers 500 ClientHellos at once. It reports the most handshakes that ran while another goroutine
// was waiting for a CPU.
func BenchmarkStorm(b *testing.B) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	client := &helloConn{}
	_ = tls.Client(client, &tls.Config{ServerName: "kubernetes"}).Handshake() // It fails after the ClientHello.
	const clients = 500
	for _, slots := range []int{clients, 16 * runtime.GOMAXPROCS(0)} {
		b.Run(fmt.Sprint(slots, " slots"), func(b *testing.B) {
			var worst int64
			for b.Loop() {
				l := Limit(helloListener{hello: client.written}, slots)
				var done atomic.Int64
				var wg sync.WaitGroup
				start := make(chan struct{})
				for range clients {
					c, _ := l.Accept()
					c.(*conn).waitUntil = time.Now().Add(time.Hour)
					wg.Go(func() { <-start; _ = tls.Server(c, server.TLS).Handshake(); done.Add(1) })
				}
				close(start)
				for before := done.Load(); before < clients; before = done.Load() {
					runtime.Gosched()
					worst = max(worst, done.Load()-before)
				}
				wg.Wait()
			}
			b.ReportMetric(float64(worst), "handshakes/wait")
		})
	}
}
