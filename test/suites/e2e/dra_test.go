//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// draDriver runs test/tools/dradriver on a node, with two devices.
const draDriver = `
apiVersion: v1
kind: Pod
metadata: {name: driver, labels: {app: driver}}
spec:
  nodeName: HOST
  terminationGracePeriodSeconds: 0
  containers:
  - name: driver
    image: tripod.local/dradriver:1
    volumeMounts: [{name: registry, mountPath: /var/lib/kubelet/plugins_registry}, {name: cdi, mountPath: /var/run/cdi}]
  volumes:
  - {name: registry, hostPath: {path: /var/lib/kubelet/plugins_registry}}
  - {name: cdi, hostPath: {path: /var/run/cdi, type: DirectoryOrCreate}}
---
apiVersion: resource.k8s.io/v1
kind: ResourceSlice
metadata: {name: dra.tripod.test}
spec:
  driver: dra.tripod.test
  nodeName: HOST
  pool: {name: pool, generation: 1, resourceSliceCount: 1}
  devices: [{name: one}, {name: two}]
---
apiVersion: resource.k8s.io/v1
kind: DeviceClass
metadata: {name: dra.tripod.test}
spec: {selectors: [{cel: {expression: 'device.driver == "dra.tripod.test"'}}]}
---
apiVersion: resource.k8s.io/v1
kind: ResourceClaimTemplate
metadata: {name: device}
spec: {spec: {devices: {requests: [{name: r, exactly: {deviceClassName: dra.tripod.test}}]}}}
`

const draPod = `
apiVersion: v1
kind: Pod
metadata: {name: NAME, labels: {app: user}}
spec:
  terminationGracePeriodSeconds: 1
  resourceClaims: [{name: device, resourceClaimTemplateName: device}]
  containers:
  - {name: c, image: "tripod.local/client:1", command: [sleep, "100000"], resources: {claims: [{name: device}]}}
`

// A container gets the device of its ResourceClaim, also after a power cut has erased what the driver prepared. A
// container does not start if the runtime cannot provide its device.
func TestDRA_PodGetsClaimedDevice(t *testing.T) {
	enter(t, stageBeforeRestart)
	const host = faultHost
	ns := privilegedNamespace(t)
	t.Cleanup(func() {
		_, _ = tryKubectl("-n", ns, "delete", "pods", "-l", "app=user", "--timeout=60s") // while there is a driver
		_, _ = tryKubectl("-n", ns, "delete", "pod/driver", "deviceclass/dra.tripod.test", "resourceslice/dra.tripod.test", "--ignore-not-found")
		_, _ = tryIn(host, "rm -f /var/lib/kubelet/plugins_registry/dra.tripod.test.sock")
	})
	apply(t, ns, strings.ReplaceAll(draDriver, "HOST", cluster.Host(host)))
	waitReady(t, ns, "app=driver", 1)
	apply(t, ns, strings.ReplaceAll(draPod, "NAME", "user"))
	apply(t, ns, strings.ReplaceAll(draPod, "NAME", "hook"))
	wantOutput := func(what, want string, args ...string) {
		t.Helper()
		eventually(t, 3*time.Minute, what, func() error {
			out, err := tryKubectl(append([]string{"-n", ns}, args...)...)
			if err == nil && !strings.Contains(strings.Join(strings.Fields(out), " "), want) {
				err = fmt.Errorf("got %q, want %q", out, want)
			}
			return err
		})
	}
	hasDevice := func(when string) {
		t.Helper()
		wantOutput("the container has its device "+when, "user-device 3 "+cluster.Host(host)+" 0 4242",
			"exec", "user", "--", "sh", "-ec", `echo ${CLAIM%-*}; head -c 3 /dev/claimed | wc -c; cat /claimed; id -G`)
	}
	hasDevice("at first")
	if strings.Contains(in(t, host, "containerd --version"), " 1.6.") {
		wantOutput("a hook is refused", "the spec requests a hook (/bin/true); that needs a runtime that does CDI", "get", "pod", "hook", "-o", "jsonpath={.status.containerStatuses[0].state.waiting.message}")
	} else {
		wantOutput("a device with a hook is given", "Running", "get", "pod", "hook", "-o", "jsonpath={.status.phase}")
	}

	enter(t, stagePowerCut)
	hasDevice("after a boot")

	kubectl(t, "-n", ns, "delete", "pods", "-l", "app=user", "--timeout=120s")
	if left := in(t, host, "find /var/run/cdi/ /var/lib/noded/resource-claims -type f"); left != "" {
		t.Errorf("got leftover files %s, want none", left)
	}
	whole(t)
}
