// Package storage is the file server of the fencing tests. It serves one directory by SFTP over plain TCP.
//
// The server does no fencing of its own. It has no locks and no timeouts, and executes every write of every client.
// It only records the writes, so that a test can see whether two clients overlapped.
package storage

import (
	"context"
	"net"
	"os"
	"sync"

	"github.com/pkg/sftp"
)

// Serve serves root until ctx is done, and records all writes in history. It closes the listener and the connections.
func Serve(ctx context.Context, listener net.Listener, root *os.Root, history *History) error {
	var sessions sync.WaitGroup
	defer sessions.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { listener.Close() })
	for {
		conn, err := listener.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		context.AfterFunc(ctx, func() { conn.Close() })
		// Keepalive probes would disconnect a partitioned client, which is a kind of fencing.
		if tcp, ok := conn.(*net.TCPConn); ok {
			if err := tcp.SetKeepAlive(false); err != nil {
				return err
			}
		}
		s := &session{root: root, history: history, mount: history.addMount(conn.RemoteAddr().String())}
		sessions.Go(func() {
			defer conn.Close()
			// Every session ends with an error, because clients reset their connection or lose power.
			_ = sftp.NewRequestServer(conn, sftp.Handlers{FileGet: s, FilePut: s, FileCmd: s, FileList: s}).Serve()
		})
	}
}
