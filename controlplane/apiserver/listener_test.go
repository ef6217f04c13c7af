package apiserver

import (
	"errors"
	"net"
	"testing"
)

func TestJoinedListenersServeBothAndEndTogether(t *testing.T) {
	var ls [2]net.Listener
	for i := range ls {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		ls[i] = l
	}
	j := join(ls[0], ls[1])
	for _, l := range ls {
		out, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		in, err := j.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if in.RemoteAddr().String() != out.LocalAddr().String() {
			t.Errorf("accepted %s, dialled from %s", in.RemoteAddr(), out.LocalAddr())
		}
		in.Close()
		out.Close()
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := j.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accepting after the end: %v", err)
	}
	for _, l := range ls {
		if c, err := net.Dial("tcp", l.Addr().String()); err == nil {
			c.Close()
			t.Errorf("%s is still open", l.Addr())
		}
	}
}
