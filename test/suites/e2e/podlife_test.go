//go:build cluster

package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// This test covers what charts commonly rely on: nested volume mounts, hostPath directories read by a non-root user,
// and the log of the last crashed container.
func TestPod_NestedVolumesAndPreviousLogs(t *testing.T) {
	parallel(t)
	ns := privilegedNamespace(t)
	dir := "/var/tmp/" + ns
	t.Cleanup(func() {
		for i := 1; i <= hosts; i++ {
			_, _ = tryIn(i, "rm -rf "+dir)
		}
	})
	apply(t, ns, `
apiVersion: v1
kind: ConfigMap
metadata: {name: o}
data: {a: x}
---
apiVersion: v1
kind: Secret
metadata: {name: o}
stringData: {a: x}
---
apiVersion: v1
kind: Pod
metadata: {name: volumes, annotations: {a: x}}
spec:
  restartPolicy: Never
  securityContext: {runAsUser: 1000, runAsGroup: 0}
  containers:
  - name: c
    image: tripod.local/client:1
    command: [sh, -ec, 'for o in c s d p; do echo y >/o/$o/i/f; [ "$(cat /o/$o/a)" = x ]; done; [ "$(stat -c %a /new)" = 755 ]; ls /log/containers >/dev/null; ls /log/pods | grep -q _volumes_']
    volumeMounts:
    - {name: c, mountPath: /o/c}
    - {name: i, mountPath: /o/c/i}
    - {name: s, mountPath: /o/s}
    - {name: i, mountPath: /o/s/i}
    - {name: d, mountPath: /o/d}
    - {name: i, mountPath: /o/d/i}
    - {name: p, mountPath: /o/p}
    - {name: i, mountPath: /o/p/i}
    - {name: new, mountPath: /new}
    - {name: log, mountPath: /log}
  volumes:
  - {name: c, configMap: {name: o}}
  - {name: s, secret: {secretName: o}}
  - {name: d, downwardAPI: {items: [{path: a, fieldRef: {fieldPath: "metadata.annotations['a']"}}]}}
  - {name: p, projected: {sources: [{secret: {name: o}}, {serviceAccountToken: {path: token}}]}}
  - {name: i, emptyDir: {}}
  - {name: new, hostPath: {path: `+dir+`, type: DirectoryOrCreate}}
  - {name: log, hostPath: {path: /var/log}}
---
apiVersion: v1
kind: Pod
metadata: {name: crash}
spec:
  containers: [{name: c, image: "tripod.local/client:1", command: [sh, -c, 'cat /proc/sys/kernel/random/uuid; exit 1']}]
`)
	field := func(pod, path string) string {
		out, err := tryKubectl("-n", ns, "get", "pod", pod, "-o", "jsonpath={"+path+"}")
		if err != nil {
			return err.Error()
		}
		return out
	}
	eventually(t, 2*time.Minute, "the pod finds its volumes", func() error {
		if phase := field("volumes", ".status.phase"); phase != "Succeeded" {
			return fmt.Errorf("got %s", phase)
		}
		return nil
	})
	// The container keeps restarting. Its logs count only if the same run was the last one after they were read.
	lastRun := func() string {
		return field("crash", ".status.containerStatuses[0].restartCount") + " " + field("crash", ".status.containerStatuses[0].state.waiting.reason")
	}
	var now, previous string
	eventually(t, 2*time.Minute, "the other one crashed twice and waits", func() error {
		state := lastRun()
		if !strings.HasSuffix(state, " CrashLoopBackOff") || strings.HasPrefix(state, "0") {
			return fmt.Errorf("restarts, state: %s", state)
		}
		now, previous = kubectl(t, "-n", ns, "logs", "crash"), kubectl(t, "-n", ns, "logs", "-p", "crash")
		if later := lastRun(); later != state {
			return fmt.Errorf("the container restarted: %s, then %s", state, later)
		}
		return nil
	})
	if now == "" || now != previous {
		t.Errorf("the last run said %q, and logs -p shows %q", now, previous)
	}
}

// A power cut can leave a pod's cached CNI result empty. The pod must still restart, and terminate when it is deleted.
func TestPod_EmptyCNIResultAfterPowerCut(t *testing.T) {
	parallel(t)
	ns := namespace(t)
	apply(t, ns, `
apiVersion: v1
kind: Pod
metadata: {name: p, labels: {app: p}}
spec:
  terminationGracePeriodSeconds: 1
  containers: [{name: c, image: "tripod.local/client:1", command: [sleep, "3600"]}]
`)
	for _, then := range []string{"run", "end"} {
		p := waitReady(t, ns, "app=p", 1)[0]
		for i := 1; i <= hosts; i++ {
			if cluster.Host(i) != p.Spec.NodeName {
				continue
			}
			in(t, i, fmt.Sprintf(`
				sb=$(ctr -n k8s.io containers ls -q 'labels."io.kubernetes.pod.uid"==%s,labels."io.cri-containerd.kind"==sandbox' | while read -r id; do
					ctr -n k8s.io tasks ls | awk -v i="$id" '$1==i && $3=="RUNNING" {print i}'; done)
				for f in /var/lib/cni/results/*$sb*; do : >"$f"; done
				ctr -n k8s.io tasks kill -s SIGKILL $sb`, p.UID))
		}
		if then == "end" {
			kubectl(t, "-n", ns, "delete", "pod", "p", "--timeout=180s")
			break
		}
		eventually(t, 4*time.Minute, "the pod runs in a new sandbox", func() error {
			now := readyPods(t, client(t, ""), ns, "app=p")
			if len(now) != 1 || now[0].Status.PodIP == p.Status.PodIP || now[0].Status.ContainerStatuses[0].RestartCount == 0 {
				return fmt.Errorf("it has not restarted")
			}
			return nil
		})
	}
}
