//go:build cluster

package fencing

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// podMonitor notices when a pod of the web image is frozen or cut off. It relies neither on the product's own status nor
// on response times: it reads the pod's cgroup, and counts UDP echoes, which nothing retransmits.
type podMonitor struct {
	pod          v1.Pod
	conn         net.Conn
	freezers     []string
	sent, echoed atomic.Int64
}

func startPodMonitor(t *testing.T, pod v1.Pod) *podMonitor {
	h := hostOf(t, pod)
	m := &podMonitor{pod: pod, freezers: findFreezers(t, h, pod)}
	testbed.Await(t, pod.Name+" answers", func() error { return requestPod(nextHost(h), pod, 5) })
	testbed.Must(t, bed.Fleet.Inside(nextHost(h).Name(), func() (err error) {
		m.conn, err = net.Dial("udp", net.JoinHostPort(pod.Status.PodIP, "8080"))
		return err
	}))
	inBackground(t, func(context.Context) {
		for buffer := make([]byte, 256); ; m.echoed.Add(1) {
			if _, err := m.conn.Read(buffer); err != nil {
				return
			}
		}
	}, func(ctx context.Context) {
		defer m.conn.Close()
		for ; ctx.Err() == nil; time.Sleep(requestInterval) {
			if err := m.probe(); err != nil {
				t.Errorf("%s on %s at %s: %v", pod.Name, h.Name(), time.Now().Format(time.TimeOnly), err)
				return
			}
		}
	})
	return m
}

// findFreezers returns the files of this machine that show whether the pod is frozen, for cgroup v1 and v2.
func findFreezers(t *testing.T, h testbed.Host, pod v1.Pod) (files []string) {
	// The systemd cgroup driver writes a UID with underscores.
	group := h.Name() + "/kubepods*/*burstable*/*pod" + strings.ReplaceAll(string(pod.UID), "-", "?") + "*"
	for _, pattern := range []string{"freezer/%s/freezer.state", "unified/%s/cgroup.freeze", "%s/cgroup.freeze"} {
		found, err := filepath.Glob("/sys/fs/cgroup/" + fmt.Sprintf(pattern, group))
		testbed.Must(t, err)
		files = append(files, found...)
	}
	if len(files) == 0 {
		t.Fatalf("found no cgroup %s for the pod %s", group, pod.Name)
	}
	return files
}

func (m *podMonitor) probe() error {
	for _, file := range m.freezers {
		state, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		if got := string(state); got != "THAWED\n" && got != "0\n" {
			return fmt.Errorf("the pod is frozen: %s has %q", file, got)
		}
	}
	m.sent.Add(1)
	_, err := m.conn.Write([]byte("ping"))
	return err
}

func (m *podMonitor) checkNoPacketLost(t *testing.T) {
	t.Helper()
	testbed.Await(t, m.pod.Name+" on "+m.pod.Spec.NodeName+" echoes every datagram", func() error {
		if got, want := m.echoed.Load(), m.sent.Load(); got != want {
			return fmt.Errorf("got %d echoes, want %d", got, want)
		}
		return nil
	})
}
