package testbed

import (
	"os"
	"runtime"
	"syscall"
	"testing"
)

func TestMainThread_RunsNoOtherGoroutine(t *testing.T) {
	threads := make(chan int)
	for range 100 {
		go func() {
			runtime.LockOSThread() // As in Fleet.Inside, the thread ends, so the next goroutine gets another one.
			threads <- syscall.Gettid()
		}()
		if <-threads == os.Getpid() {
			t.Fatal("got a goroutine on the main thread, want that thread reserved for the main goroutine")
		}
	}
}
