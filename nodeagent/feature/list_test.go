package feature

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
)

func TestList_OneTaskStopsAllOthers(t *testing.T) {
	for result, want := range map[error]string{nil: "first: exited unexpectedly", io.EOF: "first: EOF", ErrRestart: "<nil>"} {
		stopping, stopped := make(chan struct{}), false
		err := List{
			Of(Task{Name: "first", Run: func(context.Context) error { return result }}),
			Of(Forever("second", func(ctx context.Context) {
				<-ctx.Done()
				<-stopping
				stopped = true
			})),
		}.Run(t.Context(), func(context.Context) {}, func() { close(stopping) })
		if fmt.Sprint(err) != want || !stopped {
			t.Errorf("got %v and stopped %v, want %s after all tasks have stopped", err, stopped, want)
		}
	}
}

func TestList_NothingStartsIfASocketCannotBeOpened(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	err = List{
		Server("free", func() (net.Listener, error) { return socket, nil }, nil),
		Server("taken", func() (net.Listener, error) { return nil, syscall.EADDRINUSE }, nil),
	}.Run(t.Context(), func(context.Context) { t.Fatal("the features have started") }, nil)
	if closeErr := socket.Close(); !errors.Is(err, syscall.EADDRINUSE) || !errors.Is(closeErr, net.ErrClosed) {
		t.Errorf("got %v, and %v from the first socket; want the second socket's error, and the first one closed", err, closeErr)
	}
}
