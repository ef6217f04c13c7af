//go:build cluster

package e2e

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// countingPod counts until the file /scratch/stop exists, and then crashes.
const countingPod = `
apiVersion: v1
kind: Pod
metadata: {name: counter}
spec:
  nodeName: %s
  restartPolicy: Never
  terminationGracePeriodSeconds: 0
  containers:
  - name: main
    image: tripod.local/client:1
    command: [sh, -c, 'i=0; while [ ! -e /scratch/stop ]; do echo "line $i."; i=$((i+1)); sleep 1; done; printf "line $i. last words" >&2; exit 1']
    volumeMounts: [{name: scratch, mountPath: /scratch}]
  volumes: [{name: scratch, emptyDir: {}}]
`

// syslogStream collects what a listener receives, one connection after the other.
type syslogStream struct {
	mu   sync.Mutex
	text []byte
}

func (s *syslogStream) Write(data []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text = append(s.text, data...)
	return len(data), nil
}

func (s *syslogStream) find(pattern string) [][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return regexp.MustCompile(pattern).FindAllStringSubmatch(string(s.text), -1)
}

func (s *syslogStream) receive(listener net.Listener) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_, _ = io.Copy(s, conn) // The test notices missing lines.
		_ = conn.Close()        // Nothing was written to it.
	}
}

func TestLogForwarding_SurvivesARestartAndADeletion(t *testing.T) {
	const i = 3
	reserveHost(t, i)
	ns := namespace(t)
	listener, err := there.Listen()
	testbed.Must(t, err)
	t.Cleanup(func() { testbed.Must(t, listener.Close()) })
	var stream syslogStream
	go stream.receive(listener)

	const file = "/etc/noded/noded.yaml"
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(in(t, i, "journalctl -u noded -o cat -n 40; cat /var/lib/noded/log-forwarding.json || true"))
		}
		in(t, i, "sed -i /^containerLogSyslog:/d "+file+"; systemctl reload noded")
	})
	in(t, i, fmt.Sprintf("echo 'containerLogSyslog: tcp://%s' >>%s; systemctl reload noded", listener.Addr(), file))
	apply(t, ns, fmt.Sprintf(countingPod, cluster.Host(i)))

	pattern := " " + cluster.Host(i) + ` container - std(?:out|err) - ` + ns + `/counter/main: line (\d+)\.`
	await := func(pattern string, count int) {
		t.Helper()
		eventually(t, time.Minute, "the listener has "+pattern, func() error {
			if got := len(stream.find(pattern)); got < count {
				return fmt.Errorf("got %d lines, want %d; the stream ends with %q", got, count, stream.find(`(?s).{0,600}$`))
			}
			return nil
		})
	}
	await(pattern, 3)
	in(t, i, "systemctl restart noded")
	await(pattern, len(stream.find(pattern))+3)

	eventually(t, time.Minute, "the container is told to crash", func() error {
		_, err := tryIn(i, "touch /var/lib/kubelet/pods/"+kubectl(t, "-n", ns, "get", "pod", "counter", "-o", "jsonpath={.metadata.uid}")+"/volumes/kubernetes.io~empty-dir/scratch/stop")
		return err
	})
	kubectl(t, "-n", ns, "wait", "pod/counter", "--for=jsonpath={.status.phase}=Failed", "--timeout=1m")
	kubectl(t, "-n", ns, "delete", "pod", "counter")
	await(pattern+" last words", 1)
	var got, want []string
	for n, match := range stream.find(pattern) {
		got, want = append(got, match[1]), append(want, strconv.Itoa(n))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the lines %v, want each once and in order", got)
	}
}
