//go:build cluster

package fencing

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/harness/pgwriters"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	eventTainted    = "the node is out of service"
	eventWebAnswers = "the stateless pod answers again"
	eventDBAnswers  = "PostgreSQL commits again"
)

// timeline records when each step of a failover was first seen.
type timeline struct {
	mu     sync.Mutex
	events map[string]time.Time
}

// startTimeline observes the failover from the victim, on which the stateless pod has the name oldWebPod.
func startTimeline(t *testing.T, client kubernetes.Interface, victim testbed.Host, oldWebPod string) *timeline {
	l := &timeline{events: map[string]time.Time{}}
	addIf := func(happened bool, event string) {
		if happened {
			l.add(event, time.Now())
		}
	}
	inBackground(t,
		watchObjects(client.CoreV1().RESTClient(), "nodes", &v1.Node{}, func(_ context.Context, node *v1.Node) {
			addIf(node.Name == victim.Name() && isOutOfService(node), eventTainted)
		}),
		watchObjects(client.CoreV1().RESTClient(), "pods", &v1.Pod{}, func(_ context.Context, pod *v1.Pod) {
			if app := pod.Labels["app"]; slices.Contains(movableApps, app) && pod.Spec.NodeName != victim.Name() {
				addIf(pod.Spec.NodeName != "", "the new "+app+" pod is scheduled")
				addIf(isReady(pod), "the new "+app+" pod is running")
			}
		}),
		watchObjects(client.StorageV1().RESTClient(), "volumeattachments", &storagev1.VolumeAttachment{}, func(_ context.Context, a *storagev1.VolumeAttachment) {
			addIf(a.Spec.NodeName != victim.Name() && a.Status.Attached, "the volume is attached to the new node")
		}),
		func(ctx context.Context) {
			for ; ctx.Err() == nil; time.Sleep(requestInterval) {
				if page, err := getWebPage(nextHost(victim)); err == nil && !strings.Contains(page, oldWebPod) {
					l.add(eventWebAnswers, time.Now())
					return
				}
			}
		})
	return l
}

func isOutOfService(node *v1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(taint v1.Taint) bool { return taint.Key == v1.TaintNodeOutOfService })
}

// getWebPage requests the stateless pod's page, which contains the pod's name, through a host's NodePort.
func getWebPage(via testbed.Host) (string, error) {
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		return pgwriters.DialNodePort(ctx, bed, network, address)
	}
	client := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := client.Get("http://" + net.JoinHostPort(via.Addr(), "30080"))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	page, err := io.ReadAll(response.Body)
	return string(page), err
}

func (l *timeline) add(event string, at time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, seen := l.events[event]; !seen {
		l.events[event] = at
	}
}

func (l *timeline) snapshot() map[string]time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.events)
}

func (l *timeline) waitFor(t *testing.T, event string) {
	t.Helper()
	testbed.Await(t, "the event that "+event, func() error {
		if _, seen := l.snapshot()[event]; !seen {
			return errors.New("it has not happened")
		}
		return nil
	})
}

// print logs the events with their times since the fault. `make suite NAME=fencing` shows the lines that start with "measured:".
func (l *timeline) print(t *testing.T, fault time.Time) {
	events := l.snapshot()
	t.Logf("measured: %s, at %s", t.Name(), fault.Format("15:04:05.000"))
	for _, event := range slices.SortedFunc(maps.Keys(events), func(a, b string) int { return events[a].Compare(events[b]) }) {
		t.Logf("measured: %6.1f s  %s", events[event].Sub(fault).Seconds(), event)
	}
}
