//go:build cluster

package cluster

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/bench/figure"
)

// writeLogs adds rotated files of about 10 MiB to the current directory until they have 1 GiB. Each has one match.
const writeLogs = `
awk 'BEGIN { for (i = 0; i < 106000; i++)
	printf "2020-01-01T00:00:00.%09dZ stdout F level=info msg=\"POST /api/orders/%07d\" status=%d took=%02dms\n", i, i, i == 500 ? 503 : 200, i % 97 }' >seed
files=$((1024 * 1024 * 1024 / $(stat -c %s seed) + 1))
for i in $(seq 100001 $((100000 + files))); do cp seed 0.log.20200101-$i; done
rm seed
echo $files`

// TestLogSearch searches 1 GiB of a pod's logs with `kubectl tripod logs`, and the same files with zgrep on their node.
// The files are not compressed, which favours zgrep.
func TestLogSearch(t *testing.T) {
	const host, rounds, text, maxGrowthMiB = 1, 5, "status=503", 64
	eventually(t, 2*time.Minute, "the cluster is whole", cluster.Whole)
	ns := namespace(t, "logs")
	pod, err := client(t, "").CoreV1().Pods(ns).Create(t.Context(), &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: "web"},
		Spec: corev1.PodSpec{NodeName: cluster.Host(host), TerminationGracePeriodSeconds: new(int64(0)), Containers: []corev1.Container{
			{Name: "app", Image: "tripod.local/client:1", Command: []string{"sleep", "infinity"}},
		}},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	enter := fmt.Sprintf("set -e; cd /var/log/pods/%s_web_%s/app; ", ns, pod.UID)
	eventually(t, time.Minute, "the container's log exists", func() error {
		_, err := cluster.Script(host, enter+"test -e 0.log")
		return err
	})
	script := func(text string) string {
		out, err := cluster.Script(host, enter+text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return out
	}
	number := func(text string) int {
		n, err := strconv.Atoi(strings.TrimSpace(script(text)))
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		return n
	}
	t.Cleanup(func() { script("rm -f 0.log.*") })
	matches := number(writeLogs)
	const peakKiB = "awk '/^VmHWM/ {print $2}' /proc/$(systemctl show -P MainPID noded)/status"
	script("echo 5 >/proc/$(systemctl show -P MainPID noded)/clear_refs") // An earlier peak would hide the growth.
	before := number(peakKiB)

	measure := func(name string, search func() string) time.Duration {
		began := time.Now()
		if got := strings.Count(search(), text); got != matches {
			t.Fatalf("%s: got %d lines, want %d", name, got, matches)
		}
		return time.Since(began)
	}
	var ours, zgrep []time.Duration
	for range rounds {
		zgrep = append(zgrep, measure("zgrep", func() string { return script("zgrep -F " + text + " 0.log.*") }))
		ours = append(ours, measure("kubectl tripod logs", func() string {
			var notes strings.Builder
			c := cluster.Command(t.Context(), "run", "kubectl", "tripod", "--kubeconfig", cluster.Kubeconfig(), "-n", ns, "logs", "web", "--grep", text)
			c.Stderr = &notes
			out, err := c.Output()
			if err != nil {
				t.Fatalf("kubectl tripod logs: %v: %s", err, notes.String())
			}
			return string(out)
		}))
	}
	growthMiB := float64(number(peakKiB)-before) / 1024
	median, zgrepMedian := figure.Quantile(ours, 0.5), figure.Quantile(zgrep, 0.5)
	if err := figure.Publish(os.Getenv("TRIPOD_BENCH"), "logs", []figure.Figure{
		figure.Less("search of 1 GiB, against zgrep", "ms", figure.Milliseconds(median), figure.Milliseconds(zgrepMedian)),
		figure.Alone("growth of noded's peak memory", "MiB", growthMiB),
		figure.Load(),
	}); err != nil {
		t.Fatal(err)
	}
	if median > 2*zgrepMedian || growthMiB > maxGrowthMiB {
		t.Errorf("got %s and %.0f MiB more memory, want at most twice zgrep's %s and %d MiB", median, growthMiB, zgrepMedian, maxGrowthMiB)
	}
}
