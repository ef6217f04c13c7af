package coalesce

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// All data arrives in order over TCP, including data that is still buffered when the connection is closed the way
// crypto/tls closes it.
func TestConn_DeliversEverythingInOrder(t *testing.T) {
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := Listener(plain)
	defer l.Close()
	want, rng := make([]byte, 8<<20), rand.NewChaCha8([32]byte{})
	_, _ = rng.Read(want) // it does not fail
	sent := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		for rest, sizes := want, rand.New(rng); err == nil && len(rest) > 0; {
			n := min(len(rest), 1<<sizes.IntN(19))
			_, err = c.Write(rest[:n])
			rest = rest[n:]
		}
		if err == nil {
			err = errors.Join(c.SetWriteDeadline(time.Now()), c.Close())
		}
		sent <- err
	}()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	got, err := io.ReadAll(c)
	if err := errors.Join(err, <-sent); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got %d bytes, want %d; equal: %t; %v", len(got), len(want), bytes.Equal(got, want), err)
	}
}

func TestConn_CoalescesPendingWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe() // a read gets one write at most
		c := newConn(near)
		defer c.Close()
		for _, p := range []string{"a", "b", "c", "d"} {
			if _, err := io.WriteString(c, p); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		for _, want := range []string{"a", "bcd"} {
			b := make([]byte, 10)
			if n, err := far.Read(b); string(b[:n]) != want {
				t.Errorf("got %q, %v; want %q", b[:n], err, want)
			}
		}
	})
}

func TestConn_ClientDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c, began := newConn(near), time.Now()
		taken, err := 0, c.SetWriteDeadline(began.Add(time.Second))
		for err == nil {
			var n int
			n, err = c.Write(make([]byte, 1000))
			taken += n
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(began) != time.Second || taken > 3*maxPendingBytes {
			t.Errorf("got %v after %v and %d bytes, want a timeout after 1s and a bounded buffer", err, time.Since(began), taken)
		}
		go c.Close()
		if _, err := c.Read(make([]byte, 1)); err == nil || time.Since(began) != time.Second {
			t.Errorf("Read returned %v, %v after Close; want an error immediately", err, time.Since(began)-time.Second)
		}
		time.Sleep(closeLingerTimeout + time.Second)
		if n, err := far.Read(make([]byte, 1)); err != io.EOF {
			t.Errorf("read after the linger time: got %d, %v; want EOF", n, err)
		}
	})
}

func TestConn_ClientClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		c := newConn(near)
		far.Close()
		_, _ = io.WriteString(c, "a") // the first write cannot report the error yet
		synctest.Wait()
		if _, err := io.WriteString(c, "b"); err == nil {
			t.Error("got no error from a write after the client closed, want one")
		}
	})
}
