package fleet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netns"
)

// Switch is the name of the network namespace that connects the hosts, and in which clients run. A host's namespace has
// the host's name.
func (f Fleet) Switch() string { return strings.TrimSuffix(f.Host(0), "0") + "sw" }

// Inside runs fn in a network namespace of the fleet. Sockets stay in the namespace in which fn opened them.
func (f Fleet) Inside(namespace string, fn func() error) error {
	done := make(chan error, 2)
	go func() {
		defer func() { done <- errors.New("the function did not return") }() // It may call t.Fatal.
		runtime.LockOSThread()
		if syscall.Gettid() == syscall.Getpid() {
			// The main thread never ends, and Down kills a process whose main thread is on the switch. While it is
			// locked here, the nested call gets another thread.
			defer runtime.UnlockOSThread()
			done <- f.Inside(namespace, fn)
			return
		}
		// The thread is never unlocked, so it ends with this goroutine.
		handle, err := netns.GetFromName(namespace)
		if err == nil {
			err = errors.Join(netns.Set(handle), handle.Close())
		}
		if err != nil {
			done <- fmt.Errorf("enter network namespace %s of the fleet: %w", namespace, err)
			return
		}
		done <- fn()
	}()
	return <-done
}

// Dial opens a connection from the switch.
func (f Fleet) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = f.Inside(f.Switch(), func() (err error) {
		// A fallback would dial from another thread, in the machine's own namespace.
		conn, err = (&net.Dialer{Timeout: 5 * time.Second, FallbackDelay: -1}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}
