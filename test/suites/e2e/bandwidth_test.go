//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// bandwidthLimitedPodManifest is a client of the fixture's web servers. Its bandwidth annotation is deliberately invalid.
const bandwidthLimitedPodManifest = `
apiVersion: v1
kind: Pod
metadata:
  name: metered
  labels: {app: metered}
  annotations: {kubernetes.io/ingress-bandwidth: 1Mbit}
spec:
  terminationGracePeriodSeconds: 0
  containers:
  - {name: sh, image: "tripod.local/client:1", command: [sleep, "100000"]}
`

// TestBandwidth checks that limits apply in both directions, through Services and together with network policies, and
// that their devices are removed with the pods.
func TestBandwidth(t *testing.T) {
	parallel(t)
	w := newPolicyFixture(t)
	// 250 kB take 1.9 s at 1M, after the burst. A busy machine only adds to that.
	checkLimited := func(pod string) error {
		out, err := tryKubectl("-n", w.ns, "exec", pod, "--", "curl", "-sSf", "-o", "/dev/null", "--max-time", "60", "-w", "%{time_total}", "http://web/size?n=250000")
		if took, _ := time.ParseDuration(strings.TrimSpace(out) + "s"); err == nil && took < 1800*time.Millisecond {
			err = fmt.Errorf("%s had 250 kB in %s s", pod, out)
		}
		return err
	}
	devices := func(want int) {
		t.Helper()
		for i := 1; i <= hosts; i++ {
			eventually(t, 2*time.Minute, fmt.Sprintf("host %d limits what %d pods send", i, want), func() error {
				out, err := tryIn(i, "tc qdisc show")
				if err == nil && strings.Count(out, "dev tripodb") != want {
					err = fmt.Errorf("got:\n%s", out)
				}
				return err
			})
		}
	}

	manifest(t, w.ns, bandwidthLimitedPodManifest)
	eventually(t, time.Minute, "an event reports the invalid annotation", func() error {
		out, err := tryKubectl("-n", w.ns, "get", "events", "--field-selector", "involvedObject.name=metered")
		if err == nil && !strings.Contains(out, `ingress-bandwidth is "1Mbit"`) {
			err = fmt.Errorf("events:\n%s", out)
		}
		return err
	})
	kubectl(t, "-n", w.ns, "annotate", "--overwrite", "pod", "metered", "kubernetes.io/ingress-bandwidth=1M")
	limited := waitReady(t, w.ns, "app=metered", 1)
	w.waitForReachability("the Service answers", limited, true, w.targetAddresses)
	if err := checkLimited("metered"); err != nil {
		t.Error(err)
	}

	kubectl(t, "-n", w.ns, "annotate", "pods", "-l", "app=web", "kubernetes.io/egress-bandwidth=1M")
	devices(1)
	eventually(t, time.Minute, "running servers are limited", func() error { return checkLimited(w.allowedClients[0].Name) })
	manifest(t, w.ns, allowClients)
	w.waitForReachability("clients without an allow rule are denied", limited, false, w.targetAddresses)
	w.waitForReachability("allowed clients connect", w.allowedClients, true, w.targetAddresses)

	kubectl(t, "-n", w.ns, "delete", "daemonset", "web")
	devices(0)
}
