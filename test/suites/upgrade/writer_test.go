//go:build cluster

package upgrade

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
)

const namespace = "default"

// configMapWriter creates ConfigMaps sequentially and switches to the next peer after an error. It records the acknowledged
// writes and the longest time between two acknowledgements.
type configMapWriter struct {
	mu            sync.Mutex
	ackedNames    []string
	lastAckTime   time.Time
	longestAckGap time.Duration
	stop          context.CancelFunc
	done          chan struct{}
}

func startWriter(t *testing.T, peers []*rest.Config) *configMapWriter {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	w := &configMapWriter{lastAckTime: time.Now(), stop: stop, done: make(chan struct{})}
	t.Cleanup(func() { stop(); <-w.done })
	go func() {
		defer close(w.done)
		at := 0
		connect := func() kubernetes.Interface {
			c := rest.CopyConfig(peers[at%len(peers)])
			c.UserAgent = fmt.Sprint("writer-", at) // a transport of its own
			c.Timeout = time.Second
			at++
			k, err := kubernetes.NewForConfig(c)
			if err != nil {
				panic(err) // the configuration worked before
			}
			return k
		}
		k := connect()
		for n := 0; ctx.Err() == nil; n++ {
			name := fmt.Sprintf("write-%06d", n)
			for ctx.Err() == nil {
				_, err := k.CoreV1().ConfigMaps(namespace).Create(ctx, &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}}, metav1.CreateOptions{})
				if err == nil || apierrors.IsAlreadyExists(err) { // AlreadyExists means that an earlier attempt with an unknown outcome succeeded
					w.ack(name)
					break
				}
				k = connect()
			}
		}
	}()
	return w
}

func (w *configMapWriter) ack(name string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	w.longestAckGap = max(w.longestAckGap, now.Sub(w.lastAckTime))
	w.lastAckTime = now
	w.ackedNames = append(w.ackedNames, name)
}

// takeLongestGap returns the longest gap since the last call, and how many writes were acknowledged in all.
func (w *configMapWriter) takeLongestGap() (time.Duration, int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	g := max(w.longestAckGap, time.Since(w.lastAckTime))
	w.longestAckGap = 0
	return g, len(w.ackedNames)
}

// stopAndFindLostWrites stops the writer and returns the acknowledged writes that a peer does not have.
func (w *configMapWriter) stopAndFindLostWrites(ctx context.Context, k kubernetes.Interface) ([]string, error) {
	w.stop()
	<-w.done
	all, err := k.CoreV1().ConfigMaps(namespace).List(ctx, metav1.ListOptions{})
	if err != nil {
		return nil, err
	}
	have := map[string]bool{}
	for _, c := range all.Items {
		have[c.Name] = true
	}
	var lost []string
	for _, name := range w.ackedNames {
		if !have[name] {
			lost = append(lost, name)
		}
	}
	return lost, nil
}
