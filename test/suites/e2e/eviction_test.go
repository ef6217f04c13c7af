//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// storageLimitPods has two pods that exceed their ephemeral storage limits and one that stays within them.
const storageLimitPods = `
apiVersion: v1
kind: Pod
metadata: {name: volume}
spec:
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sh, -c, 'dd if=/dev/zero of=/e/x bs=1M count=60; exec sleep 1000000'], volumeMounts: [{name: e, mountPath: /e}]}
  volumes: [{name: e, emptyDir: {sizeLimit: 10Mi}}]
---
apiVersion: v1
kind: Pod
metadata: {name: container}
spec:
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sh, -c, 'dd if=/dev/zero of=/x bs=1M count=60; exec sleep 1000000'], resources: {limits: {ephemeral-storage: 10Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: modest}
spec:
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sh, -c, 'dd if=/dev/zero of=/e/x bs=1M count=5; exec sleep 1000000'], resources: {limits: {ephemeral-storage: 10Mi}}, volumeMounts: [{name: e, mountPath: /e}]}
  volumes: [{name: e, emptyDir: {sizeLimit: 10Mi}}]
`

func TestEphemeralStorage_PodOverLimitIsEvicted(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	apply(t, ns, storageLimitPods)
	state := func(pod string) string {
		return strings.TrimSpace(kubectl(t, "-n", ns, "get", "pod", pod, "-o", "jsonpath={.status.phase} {.status.reason} {.status.message}"))
	}
	for pod, want := range map[string]string{"volume": `"e"`, "container": "ephemeral"} {
		var got string
		eventually(t, 3*time.Minute, pod+" is evicted", func() error {
			if got = state(pod); !strings.HasPrefix(got, "Failed Evicted ") {
				return fmt.Errorf("got %q", got)
			}
			return nil
		})
		if !strings.Contains(got, want) || !strings.Contains(got, "10Mi") {
			t.Errorf("pod %s: got status %s, want it to name the exceeded limit", pod, got)
		}
	}
	if got := state("modest"); got != "Running" {
		t.Errorf("the pod within its limits: got %s, want Running", got)
	}
}
