package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"time"
)

// With "passive", sshfs speaks SFTP on its standard input and output. With "sshfs_sync", a write returns only after the
// server has executed it. The owner of all files is the database's user.
const sshfsOptions = "passive,sshfs_sync,allow_other,uid=65534,gid=65534"

// sshfsClient is an sshfs process and its TCP connection.
//
// It behaves like a hard NFS mount: a write blocks during a partition, and the kernel delivers it afterwards. The process
// never uses its own mount, so SIGKILL always ends it, and that releases every process that waits for the mount.
type sshfsClient struct {
	process *os.Process
	socket  *os.File
	exited  chan struct{}
}

func mountSSHFS(ctx context.Context, address, path string) (*sshfsClient, error) {
	socket, err := connect(ctx, address)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("sshfs", "-f", "-o", sshfsOptions, "storage:/", path)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = socket, socket, os.Stderr
	if err := cmd.Start(); err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	client := &sshfsClient{process: cmd.Process, socket: socket, exited: make(chan struct{})}
	go func() {
		log.Printf("sshfs for %s exited: %v", path, cmd.Wait())
		close(client.exited)
	}()
	if err := client.waitForMount(ctx, path); err != nil {
		client.stop()
		return nil, errors.Join(fmt.Errorf("mount %s: %w", address, err), unmount(path))
	}
	return client, nil
}

// connect returns a socket that discards its unsent data when it is closed.
func connect(ctx context.Context, address string) (*os.File, error) {
	conn, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	tcp := conn.(*net.TCPConn)
	if err := tcp.SetLinger(0); err != nil {
		return nil, err
	}
	return tcp.File()
}

func (c *sshfsClient) waitForMount(ctx context.Context, path string) error {
	for {
		if mounted, err := isMounted(path); err != nil || mounted {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.exited:
			return errors.New("sshfs exited; see the log of the driver's pod")
		case <-time.After(10 * time.Millisecond):
		}
	}
}

func (c *sshfsClient) stop() {
	_ = c.process.Kill() // The process may have exited already.
	<-c.exited
	c.socket.Close()
}
