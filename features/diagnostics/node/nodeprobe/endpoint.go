package nodeprobe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/tripod-cluster/tripod/nodeagent/network"
)

const threadNamespace = "/proc/thread-self/ns/net"

// dialFunc opens a connection. The address must be an IP address with a port, and not a name.
type dialFunc func(ctx context.Context, protocol, address string) (net.Conn, error)

// withIPv6FromHost opens IPv6 connections from the host. While a node enforces network policies, its bridge passes IPv6
// only between the addresses of real pods, so an endpoint cannot reach the pods on its own node.
func withIPv6FromHost(dial dialFunc) dialFunc {
	return func(ctx context.Context, protocol, address string) (net.Conn, error) {
		if target, err := netip.ParseAddrPort(address); err == nil && target.Addr().Is6() {
			return (&net.Dialer{}).DialContext(ctx, protocol, address)
		}
		return dial(ctx, protocol, address)
	}
}

// endpoint is a network namespace on the pod network. It acknowledges the packets of other nodes' endpoints.
type endpoint struct {
	namespace  *os.File
	attachment *network.ProbeAttachment
	listeners  []*net.UDPConn
}

func newEndpoint(podNetwork PodNetwork) (*endpoint, error) {
	e := &endpoint{}
	err := inNamespace(func() error { return unix.Unshare(unix.CLONE_NEWNET) }, func() (err error) {
		e.namespace, err = os.Open(threadNamespace)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("create a network namespace: %w", err)
	}
	if e.attachment, err = podNetwork.AttachProbe(fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), e.namespace.Fd())); err != nil {
		return nil, errors.Join(err, e.namespace.Close())
	}
	if err := inNamespace(e.enter, e.listen); err != nil {
		return nil, errors.Join(err, e.close())
	}
	return e, nil
}

func (e *endpoint) listen() error {
	for _, address := range e.attachment.Addresses {
		// The wildcard address also works while an IPv6 address is still tentative.
		listener, err := net.ListenUDP(udpNetwork(address), &net.UDPAddr{Port: probePort})
		if err != nil {
			return err
		}
		e.listeners = append(e.listeners, listener)
		go acknowledgePackets(listener)
	}
	return nil
}

func udpNetwork(address netip.Addr) string {
	if address.Is4() {
		return "udp4"
	}
	return "udp6"
}

func (e *endpoint) dial(ctx context.Context, protocol, address string) (conn net.Conn, err error) {
	err = inNamespace(e.enter, func() (err error) {
		conn, err = (&net.Dialer{}).DialContext(ctx, protocol, address)
		return err
	})
	return conn, err
}

func (e *endpoint) enter() error { return setNamespace(e.namespace) }

func (e *endpoint) close() (err error) {
	for _, listener := range e.listeners {
		err = errors.Join(err, listener.Close())
	}
	return errors.Join(err, e.attachment.Detach(), e.namespace.Close())
}

// setNamespace moves the calling thread. It fails if another goroutine has closed the file.
func setNamespace(namespace *os.File) error {
	raw, err := namespace.SyscallConn()
	if err != nil {
		return err
	}
	closedErr := raw.Control(func(fd uintptr) { err = unix.Setns(int(fd), unix.CLONE_NEWNET) })
	return errors.Join(closedErr, err)
}

// inNamespace calls run on a thread that enter has moved to another network namespace.
func inNamespace(enter, run func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == os.Getpid() { // /proc/net shows the main thread's namespace to the whole process.
			defer runtime.UnlockOSThread()
			done <- inNamespace(enter, run)
			return
		}
		host, err := os.Open(threadNamespace)
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		defer host.Close()
		if err = enter(); err == nil {
			err = run()
		}
		if setNamespace(host) == nil { // Otherwise the thread stays locked, and ends with this goroutine.
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}
