//go:build cluster

package e2e

import (
	"fmt"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	hollownode "github.com/tripod-cluster/tripod/test/harness/hollow"
)

// TestHollowNodes_MatchNoded keeps the scale benchmark realistic. It records the requests of a real noded that starts,
// runs a pod and idles, and compares them with those of a hollow node.
func TestHollowNodes_MatchNoded(t *testing.T) {
	const (
		host     = 3
		config   = "/etc/controld/controld.yaml"
		policy   = "/etc/controld/node-requests.yaml"
		auditLog = "/var/lib/controld/audit/node-requests.log"
	)
	whole(t)
	o := hollownode.Observation{Node: cluster.Host(host), Namespace: namespace(t)}
	c := client(t, "")
	// The pods of earlier tests would add requests for volumes and deletions.
	eventually(t, 5*time.Minute, "the namespaces of earlier tests are deleted", func() error {
		list, err := c.CoreV1().Namespaces().List(t.Context(), metav1.ListOptions{FieldSelector: "status.phase=Terminating"})
		if err == nil && len(list.Items) > 0 {
			err = fmt.Errorf("%s is still terminating", list.Items[0].Name)
		}
		return err
	})
	pods, err := c.CoreV1().Pods("").List(t.Context(), metav1.ListOptions{FieldSelector: "spec.nodeName=" + o.Node})
	if err != nil {
		t.Fatal(err)
	}
	o.OtherPods = len(pods.Items)

	// This is the procedure of 0.2.0, which must keep working. auditLog needs it, because each peer has its own.
	editAndRestartInTurn := func(edit string) {
		for peer := 1; peer <= 3; peer++ {
			in(t, peer, edit+" && systemctl restart controld")
		}
	}
	t.Cleanup(func() {
		editAndRestartInTurn(`sed -i /node-requests/d ` + config + ` && echo 'auditPolicy: ""' >>` + config)
		runOnHosts(t, "sed -i /^auditPolicy/d "+config+" && rm -f "+policy+" "+auditLog, 1, 2, 3)
		in(t, host, "systemctl start noded")
		whole(t)
	})
	editAndRestartInTurn(fmt.Sprintf("echo '%s' >%[2]s && chmod 644 %[2]s && printf 'auditPolicy: %[2]s\\nauditLog: %s\\n' >>%s",
		hollownode.AuditPolicy(o.Node), policy, auditLog, config))
	whole(t)
	in(t, host, "systemctl stop noded")
	o.Since = time.Now()
	in(t, host, "systemctl start noded")
	whole(t) // Until noded has the Services and the network policies, it reports the IP of a pod separately.
	defer logPodStatuses(t, o.Namespace)()
	created := time.Now()
	apply(t, o.Namespace, `apiVersion: v1
kind: Pod
metadata: {name: observed, labels: {app: observed}}
spec:
  nodeName: `+o.Node+`
  terminationGracePeriodSeconds: 1
  containers: [{name: c, image: "tripod.local/client:1", command: [sleep, "3600"], readinessProbe: {exec: {command: [sh, -c, ":"]}, timeoutSeconds: 30}}]
`)
	waitReady(t, o.Namespace, "app=observed", 1)
	o.PodStart = time.Since(created)
	readAuditLogs := func() (log string) {
		for i := 1; i <= hosts; i++ {
			log += in(t, i, "test ! -e "+auditLog+" || cat "+auditLog)
		}
		return log
	}
	// Four renewals enclose three whole intervals, which is long enough for every frequent request to occur.
	const renewals = 4
	idle := hollownode.Observation{Node: o.Node, Namespace: o.Namespace, Since: time.Now()}
	eventually(t, 5*time.Minute, "the idle node renews its Lease", func() error {
		idle.AuditLog, idle.Duration = readAuditLogs(), time.Since(idle.Since)
		got, err := idle.LeaseRenewals()
		if err == nil && got < renewals {
			err = fmt.Errorf("got %d renewals, want %d", got, renewals)
		}
		return err
	})
	o.Duration = time.Since(o.Since)
	eventually(t, 15*time.Second, "the requests of noded match hollownode.Noded in test/harness/hollow/behavior.go", func() error {
		o.AuditLog = readAuditLogs()
		return hollownode.Noded.Compare(o)
	})
}

// logPodStatuses logs each status of a namespace's pods until stop is called. The audit log only counts them.
func logPodStatuses(t *testing.T, ns string) (stop func()) {
	t.Helper()
	w, err := client(t, "").CoreV1().Pods(ns).Watch(t.Context(), metav1.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	began, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		for event := range w.ResultChan() {
			if pod, ok := event.Object.(*corev1.Pod); ok {
				line := fmt.Sprintf("after %v: phase %s, IP %q", time.Since(began).Round(time.Millisecond), pod.Status.Phase, pod.Status.PodIP)
				for _, c := range pod.Status.ContainerStatuses {
					line += fmt.Sprintf(", started %t, ready %t", c.Started != nil && *c.Started, c.Ready)
				}
				t.Log(line)
			}
		}
	}()
	return func() {
		w.Stop()
		<-done
	}
}
