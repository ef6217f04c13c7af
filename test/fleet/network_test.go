//go:build cluster

package fleet

import (
	"errors"
	"syscall"
	"testing"
)

// Down kills every process whose main thread is in the switch's namespace.
func TestInside_NeverMovesTheMainThread(t *testing.T) {
	f, ctx := scratch(t)
	if err := f.Up(ctx, 1); err != nil {
		t.Fatal(err)
	}
	for range 1000 {
		err := f.Inside(f.Switch(), func() error {
			if syscall.Gettid() == syscall.Getpid() {
				return errors.New("got the main thread, want another one")
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
