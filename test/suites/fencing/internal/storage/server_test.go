package storage

import (
	"errors"
	"net"
	"os"
	"testing"

	"github.com/pkg/sftp"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startServer returns the history of a new server, and a function that connects a client to it.
func startServer(t *testing.T) (*History, func() *sftp.Client) {
	root, err := os.OpenRoot(t.TempDir())
	must(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	history, done := &History{}, make(chan error)
	go func() { done <- Serve(t.Context(), listener, root, history) }()
	t.Cleanup(func() { must(t, errors.Join(<-done, root.Close())) })
	return history, func() *sftp.Client {
		conn, err := net.Dial("tcp", listener.Addr().String())
		must(t, err)
		client, err := sftp.NewClientPipe(conn, conn)
		must(t, err)
		t.Cleanup(func() { client.Close() })
		return client
	}
}

func TestServe_ExecutesAndReportsLateWrites(t *testing.T) {
	for name, c := range map[string]struct {
		request func(*sftp.Client, *sftp.File) error
		want    error
	}{
		"read":     {func(_ *sftp.Client, f *sftp.File) error { _, err := f.ReadAt(make([]byte, 1), 0); return err }, nil},
		"list":     {func(c *sftp.Client, _ *sftp.File) error { _, err := c.ReadDir("/"); return err }, nil},
		"write":    {func(_ *sftp.Client, f *sftp.File) error { _, err := f.Write([]byte("late")); return err }, ErrTwoWriters},
		"truncate": {func(_ *sftp.Client, f *sftp.File) error { return f.Truncate(0) }, ErrTwoWriters},
		"create":   {func(c *sftp.Client, _ *sftp.File) error { _, err := c.Create("/new"); return err }, ErrTwoWriters},
		"rename":   {func(c *sftp.Client, _ *sftp.File) error { return c.PosixRename("/wal", "/new") }, ErrTwoWriters},
		"remove":   {func(c *sftp.Client, _ *sftp.File) error { return c.Remove("/wal") }, ErrTwoWriters},
	} {
		t.Run(name, func(t *testing.T) {
			history, connect := startServer(t)
			first := connect()
			file, err := first.Create("/wal")
			must(t, err)
			_, err = file.Write([]byte("in time"))
			must(t, err)
			must(t, connect().Mkdir("/second"))
			must(t, history.Check())

			must(t, c.request(first, file))
			if got := history.Check(); !errors.Is(got, c.want) {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}
