//go:build cluster

package requirements

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

func TestFivePeers_SurviveTheLossOfTwo(t *testing.T) {
	bed.AwaitHealthy(t)
	leader := bed.Leader(t)
	followers := slices.DeleteFunc(bed.Hosts(), func(h testbed.Host) bool { return h == leader })
	lost, third, client := []testbed.Host{leader, followers[0]}, followers[1], followers[2]
	write := "echo '{\"apiVersion\":\"v1\",\"kind\":\"ConfigMap\",\"metadata\":{\"generateName\":\"write-\"}}' | kubectl create --validate=false --request-timeout=5s -o name -f -"
	writer := startWriter(t, client, write+" --server https://"+bed.Fleet.VIP()+":6443")
	writer.awaitWrites(t)

	for _, h := range lost {
		h.Kill(t)
	}
	writer.awaitWrites(t)
	t.Log("Three peers accept writes at the virtual IP. Their controllers and scheduler must also start a pod.")
	client.Run(t, withInput("kubectl apply -f -", deployment("survivor", 1, 10, "nodeSelector: {kubernetes.io/hostname: "+client.Name()+"}")))
	client.AwaitEqual(t, "kubectl get deployment survivor -o jsonpath={.status.readyReplicas}", "1")
	client.Run(t, "kubectl delete deployment survivor")

	third.Cut(t)
	if out, err := client.Try(write); err == nil {
		t.Errorf("two of five peers acknowledged the write of %s, want a failure", out)
	}
	third.Heal(t)
	writer.awaitWrites(t)
	writer.stop()

	for _, h := range lost {
		h.Start(t)
	}
	bed.AwaitHealthy(t)
	for _, h := range bed.Hosts() {
		stored := strings.Fields(h.Run(t, "kubectl get configmaps -o name --server https://"+h.Addr()+":6443"))
		for _, name := range writer.acknowledged() {
			if !slices.Contains(stored, name) {
				t.Errorf("%s lacks the acknowledged %s", h, name)
			}
		}
	}
	t.Logf("checked %d acknowledged writes on every peer", len(writer.acknowledged()))
}

// writer repeats a command that creates an object and prints its name.
type writer struct {
	stop func()

	mu      sync.Mutex
	names   []string
	lastErr error
}

func startWriter(t *testing.T, h testbed.Host, command string) *writer {
	done := make(chan struct{})
	var wg sync.WaitGroup
	w := &writer{stop: sync.OnceFunc(func() { close(done); wg.Wait() })}
	t.Cleanup(w.stop)
	wg.Go(func() {
		for {
			name, err := h.Try(command)
			w.mu.Lock()
			if w.lastErr = err; err == nil {
				w.names = append(w.names, name)
			}
			w.mu.Unlock()
			select {
			case <-done:
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	})
	return w
}

func (w *writer) acknowledged() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.names)
}

// awaitWrites waits for three more acknowledged writes.
func (w *writer) awaitWrites(t *testing.T) {
	t.Helper()
	want := len(w.acknowledged()) + 3
	poll.UntilNoError(t, waitLimit, "writes succeed", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.names) < want {
			return fmt.Errorf("got %d writes, want %d; last error: %v", len(w.names), want, w.lastErr)
		}
		return nil
	})
}
