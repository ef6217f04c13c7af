package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"

	"golang.org/x/crypto/ssh"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// kubeletUnit matches the commands with which upstream's tests stop and start the node agent, and read its journal.
var kubeletUnit = regexp.MustCompile(`(systemctl \w+|--output=short-precise -u) kubelet\b`)

// serveSSH answers on port 22 of each host until ctx ends, for the upstream tests that run commands on nodes. It writes
// the only key that it accepts to keyFile.
func serveSSH(ctx context.Context, c testbed.Cluster, keyFile string) error {
	config, err := newSSHConfig(keyFile)
	if err != nil {
		return fmt.Errorf("create the tests' SSH key: %w", err)
	}
	for i := 1; i <= testbed.Hosts; i++ {
		var listener net.Listener
		if err := c.Inside(c.Host(i), func() (err error) { listener, err = net.Listen("tcp", ":22"); return err }); err != nil {
			return fmt.Errorf("open the SSH port of host %d: %w", i, err)
		}
		context.AfterFunc(ctx, func() { _ = listener.Close() })
		server := sshServer{config, func(script string) *exec.Cmd {
			return c.Command(ctx, "in", fmt.Sprint(i), "bash", "-c", kubeletUnit.ReplaceAllString(script, "$1 noded"))
		}}
		go server.serve(listener)
	}
	return nil
}

// newSSHConfig generates one key for the server and its client, and writes it to keyFile.
func newSSHConfig(keyFile string) (*ssh.ServerConfig, error) {
	_, key, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	signer, err := ssh.NewSignerFromKey(key)
	if err != nil {
		return nil, err
	}
	block, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		return nil, err
	}
	config := &ssh.ServerConfig{PublicKeyCallback: func(_ ssh.ConnMetadata, offered ssh.PublicKey) (*ssh.Permissions, error) {
		if !bytes.Equal(offered.Marshal(), signer.PublicKey().Marshal()) {
			return nil, errors.New("unknown key")
		}
		return &ssh.Permissions{}, nil
	}}
	config.AddHostKey(signer)
	return config, os.WriteFile(keyFile, pem.EncodeToMemory(block), 0o600)
}

// sshServer serves only exec requests (RFC 4254, section 6.5).
type sshServer struct {
	config  *ssh.ServerConfig
	command func(script string) *exec.Cmd
}

func (s sshServer) serve(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		go s.serveConnection(conn)
	}
}

func (s sshServer) serveConnection(conn net.Conn) {
	defer func() { _ = conn.Close() }()
	_, channels, requests, err := ssh.NewServerConn(conn, s.config)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(requests)
	for offer := range channels {
		if session, requests, err := offer.Accept(); err == nil {
			s.serveSession(session, requests)
		}
	}
}

func (s sshServer) serveSession(session ssh.Channel, requests <-chan *ssh.Request) {
	defer func() { _ = session.Close() }()
	for request := range requests {
		var payload struct{ Command string }
		isExec := request.Type == "exec" && ssh.Unmarshal(request.Payload, &payload) == nil
		if err := request.Reply(isExec, nil); err != nil || !isExec {
			continue
		}
		command := s.command(payload.Command)
		command.Stdout, command.Stderr = session, session.Stderr()
		_ = command.Run() // A command that did not start or was killed has the exit code -1.
		_, _ = session.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{uint32(uint8(command.ProcessState.ExitCode()))}))
		return
	}
}
