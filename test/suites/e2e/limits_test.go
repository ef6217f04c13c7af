//go:build cluster

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/resource"
)

// TestContainerd_RestartUnderLoad stops containerd on all hosts at once, as an upgrade would, for longer than two of
// noded's runtime checks. No request may fail and no node may become NotReady.
func TestContainerd_RestartUnderLoad(t *testing.T) {
	whole(t)
	ns, rs, _ := startSite(t)
	since := func() map[string]time.Time {
		out := map[string]time.Time{}
		eventually(t, time.Minute, "every node is ready", func() error {
			l, err := client(t, "").CoreV1().Nodes().List(context.Background(), metav1.ListOptions{})
			if err != nil {
				return err
			}
			for _, n := range l.Items {
				for _, c := range n.Status.Conditions {
					if c.Type == corev1.NodeReady && c.Status != corev1.ConditionTrue {
						return fmt.Errorf("%s is %s: %s", n.Name, c.Status, c.Message)
					} else if c.Type == corev1.NodeReady {
						out[n.Name] = c.LastTransitionTime.Time
					}
				}
			}
			return nil
		})
		return out
	}
	before := since()
	l := startLoad(t, rs)
	l.more(t, 100)
	var restarts sync.WaitGroup
	for i := 1; i <= hosts; i++ {
		restarts.Go(func() {
			if out, err := tryIn(i, "systemctl stop containerd; sleep 12; systemctl start containerd"); err != nil {
				t.Errorf("containerd of host %d: %v %s", i, err, out)
			}
		})
	}
	restarts.Wait()
	l.more(t, 500)
	only(t, ns, "app=site", 3)
	l.finish(t)
	for name, at := range since() {
		if !at.Equal(before[name]) {
			t.Errorf("%s was not ready at %s", name, at)
		}
	}
}

// qosPods runs a Burstable and a BestEffort pod on every host. In one more pod, the sidecar and the init container
// together need more memory than the sidecar and the main container.
const qosPods = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: burstable}
spec:
  selector: {matchLabels: {app: burstable}}
  template:
    metadata: {labels: {app: burstable}}
    spec:
      containers:
      - {name: c, image: tripod.local/client:1, command: [sleep, "3600"], resources: {requests: {cpu: 70m}}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: besteffort}
spec:
  selector: {matchLabels: {app: besteffort}}
  template:
    metadata: {labels: {app: besteffort}}
    spec:
      containers:
      - {name: c, image: tripod.local/client:1, command: [sleep, "3600"]}
---
apiVersion: v1
kind: Pod
metadata: {name: sidecar}
spec:
  restartPolicy: Never
  initContainers:
  - name: side # uses some 85 MiB
    image: tripod.local/web:1
    restartPolicy: Always
    startupProbe: {httpGet: {path: "/eat?mib=80", port: 8080}, periodSeconds: 1, timeoutSeconds: 20, failureThreshold: 30}
    resources: {requests: {memory: 10Mi}, limits: {memory: 100Mi}}
  - name: init # uses some 81 MiB
    image: tripod.local/client:1
    command: [sh, -c, dd if=/dev/zero of=/dev/null bs=80M count=2]
    resources: {requests: {memory: 10Mi}, limits: {memory: 100Mi}}
  containers:
  - name: main
    image: tripod.local/client:1
    command: ["true"]
    resources: {requests: {memory: 10Mi}, limits: {memory: 20Mi}}
`

// TestCgroups_MatchPodResources checks the CPU weights and the pod memory limit in the kernel.
func TestCgroups_MatchPodResources(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	manifest(t, ns, qosPods)
	waitReady(t, ns, "app=burstable", hosts)
	waitReady(t, ns, "app=besteffort", hosts)
	for i := 1; i <= hosts; i++ {
		eventually(t, time.Minute, fmt.Sprintf("the QoS cgroup weights of host %d match the pods' requests", i), func() error {
			l, err := client(t, "").CoreV1().Pods("").List(context.Background(), metav1.ListOptions{FieldSelector: "spec.nodeName=" + cluster.Host(i)})
			if err != nil {
				return err
			}
			var milli int64
			for _, p := range l.Items {
				if p.Status.QOSClass == corev1.PodQOSBurstable && p.Status.Phase != corev1.PodSucceeded && p.Status.Phase != corev1.PodFailed {
					cpu := resource.PodRequests(&p, resource.PodResourcesOptions{})[corev1.ResourceCPU]
					milli += cpu.MilliValue()
				}
			}
			shares := max(milli*1024/1000, 2)
			out, err := tryIn(i, `
				cd /sys/fs/cgroup
				if [ -e cgroup.controllers ]; then cat kubepods.slice/kubepods-besteffort.slice/cpu.weight kubepods.slice/kubepods-burstable.slice/cpu.weight
				else cat cpu/kubepods/besteffort/cpu.shares cpu/kubepods/burstable/cpu.shares; fi`)
			if err != nil {
				return err
			}
			v1, v2 := fmt.Sprint([]int64{2, shares}), fmt.Sprint([]int64{1, 1 + (shares-2)*9999/262142})
			if got := fmt.Sprint(strings.Fields(out)); got != v1 && got != v2 {
				return fmt.Errorf("best effort and burstable weigh %s, want %s, or %s on cgroup v2", got, v1, v2)
			}
			return nil
		})
	}
	eventually(t, 2*time.Minute, "the pod with a sidecar ends", func() error {
		p, err := client(t, "").CoreV1().Pods(ns).Get(context.Background(), "sidecar", metav1.GetOptions{})
		if err != nil {
			return err
		}
		for _, s := range p.Status.InitContainerStatuses {
			if s.RestartCount > 0 {
				t.Fatalf("%s was started again: %+v", s.Name, s.LastTerminationState.Terminated)
			}
		}
		if p.Status.Phase != corev1.PodSucceeded {
			return fmt.Errorf("got %s", p.Status.Phase)
		}
		return nil
	})
}
