//go:build cluster

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// smallNodeSetup makes the spare host a node that a test can fill: little memory, few processes, and its state on a small disk.
const smallNodeSetup = `
truncate -s 300M /var/small.img
mkfs.ext4 -q -F -N 8000 /var/small.img
mkdir -p /small /etc/noded/pods
echo '/var/small.img /small ext4 loop 0 0' >>/etc/fstab
systemctl daemon-reload
mount /small
cp /etc/noded/noded.yaml /root/noded.yaml
cat >/etc/noded/noded.yaml <<END
stateDir: /small/noded
taints: ["small=yes:NoSchedule"]
capacity: {cpu: "2", memory: 512Mi, pid: 600}
systemReserved: {pid: 100}
evictionHard: {nodefs.available: 29Mi, imagefs.available: 1Gi, imagefs.inodesFree: 1000, nodefs.inodesFree: 1000, pid.available: 150}
evictionPressureTransitionPeriod: 2s
storage: {pools: [{name: default, directory: /var/lib/small-pool}]}
END
mkdir -p /var/lib/small-pool
for n in web client; do cp /srv/images/$n.tar /var/lib/noded/images/; done
`

const smallNodeTeardown = `
noded reset --yes --delete-volumes
umount /small
sed -i '\,/small,d' /etc/fstab
rm -rf /var/small.img /etc/noded/pods /var/lib/small-pool /var/log/ends
mv /root/noded.yaml /etc/noded/noded.yaml
`

// smallNodePod returns the manifest of a pod on the small node.
func smallNodePod(name, spec string) string {
	return fmt.Sprintf("---\n{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: {app: %[1]s}}, spec: {nodeSelector: {kubernetes.io/hostname: %s}, tolerations: [{key: small, operator: Exists}], %s}}\n",
		name, cluster.Host(spare), spec)
}

func waitForHostPort(t *testing.T, port int32) (answer string) {
	t.Helper()
	eventually(t, 2*time.Minute, fmt.Sprintf("port %d of the small node answers", port), func() (err error) {
		answer, err = get(web(2*time.Second), urlOf(cluster.Addr(spare), port))
		return err
	})
	return answer
}

func TestNode_PressureStaticPodsAndShutdown(t *testing.T) {
	parallel(t)
	bootSpare(t)
	node := cluster.Host(spare)
	in(t, spare, smallNodeSetup)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(in(t, spare, "journalctl --no-pager -u noded -n 100"))
		}
		in(t, spare, smallNodeTeardown)
		kubectl(t, "delete", "node", node)
		whole(t)
	})
	in(t, spare, "noded join "+token(t, "node"))
	ns := privilegedNamespace(t)
	manifest(t, ns, "{apiVersion: v1, kind: ConfigMap, metadata: {name: who}, data: {WHO: remembered}}\n"+
		smallNodePod("web", `containers: [{name: c, image: "tripod.local/web:1", ports: [{containerPort: 8080, hostPort: 8081}], envFrom: [{configMapRef: {name: who}}]}]`))
	waitReady(t, ns, "app=web", 1)

	l := startLoad(t, []route{{outside(), urlOf(cluster.Addr(spare), 8081)}})
	for _, c := range []struct{ resource, script string }{
		{"memory", "dd if=/dev/zero bs=430M count=1 | sleep 1000"},
		{"ephemeral-storage", "dd if=/dev/zero of=/e/x bs=1M; sleep 1000"},
		{"inodes", "cd /e; seq 10000 | xargs touch; sleep 1000"},
		{"pids", "for i in $(seq 400); do sleep 1000 & done; wait"},
	} {
		t.Run("a pod takes all "+c.resource, func(t *testing.T) {
			manifest(t, ns, smallNodePod(c.resource, `volumes: [{name: e, emptyDir: {}}],
 containers: [{name: c, image: "tripod.local/client:1", command: [sh, -c, '`+c.script+`'], volumeMounts: [{name: e, mountPath: /e}]}]`))
			waitForOutput(t, "Failed Evicted The node was low on resource: "+c.resource, "get", "-n", ns, "pod", c.resource, "-o", "jsonpath={.status.phase} {.status.reason} {.status.message}")
			waitForOutput(t, "[Ready]", "get", "node", node, "-o", `jsonpath=[{.status.conditions[?(@.status=="True")].type}]`)
			waitForOutput(t, "[small]", "get", "node", node, "-o", "jsonpath=[{.spec.taints[*].key}]")
		})
	}
	l.finish(t)
	waitForOutput(t, "Running 0", "get", "-n", ns, "pod", "web", "-o", "jsonpath={.status.phase} {.status.containerStatuses[0].restartCount}")

	static := "static-" + node
	t.Run("a static pod", func(t *testing.T) {
		in(t, spare, `echo '{apiVersion: v1, kind: Pod, metadata: {name: static, namespace: `+ns+`},
 spec: {containers: [{name: c, image: "tripod.local/web:1", ports: [{containerPort: 8080, hostPort: 8082}]}]}}' >/etc/noded/pods/web.yaml`)
		waitForHostPort(t, 8082)
		ready := []string{"get", "-n", ns, "pod", static, "-o", "jsonpath={.status.containerStatuses[0].ready} {.status.containerStatuses[0].restartCount}"}
		waitForOutput(t, "true 0", ready...)
		kubectl(t, "-n", ns, "delete", "pod", static, "--timeout=1m")
		waitForOutput(t, "true 0", ready...)
		eventually(t, time.Minute, "its log has the request", func() error {
			out, err := tryKubectl("-n", ns, "logs", static)
			if err == nil && !strings.Contains(out, "GET /") {
				err = fmt.Errorf("got %q", out)
			}
			return err
		})
	})

	t.Run("a shutdown, and power-on without a peer", func(t *testing.T) {
		// Each pod records its start and its termination in files on the host, and takes the given seconds to
		// terminate.
		recordingPod := func(name string, seconds int, spec, volume string) string {
			return smallNodePod(name, fmt.Sprintf(`%s volumes: [{name: ends, hostPath: {path: /var/log/ends, type: DirectoryOrCreate}}, {name: data, %s}],
 containers: [{name: c, image: "tripod.local/client:1", volumeMounts: [{name: ends, mountPath: /ends}, {name: data, mountPath: /data}],
  command: [sh, -c, 'trap "sleep %d; echo -%s >>/ends/all; exit 0" TERM; echo +%[4]s >>/data/starts; cat /data/starts >/ends/%[4]s; sleep 1000 & wait']}]`, spec, volume, seconds, name))
		}
		manifest(t, ns, "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 400Mi}}}}\n"+
			recordingPod("db", 6, "", "persistentVolumeClaim: {claimName: data}")+ // longer than logind's default inhibitor delay
			recordingPod("needed", 0, "priorityClassName: system-cluster-critical,", "emptyDir: {}")+
			recordingPod("job", 0, "restartPolicy: Never,", "emptyDir: {}"))
		wantRecorded := func(files, want string) {
			t.Helper()
			eventually(t, 2*time.Minute, files+" have "+want, func() error {
				out, err := tryIn(spare, "cd /var/log/ends; cat "+files)
				if got := strings.Join(strings.Fields(out), " "); err == nil && got != want {
					err = fmt.Errorf("got %q", got)
				}
				return err
			})
		}
		wantRecorded("db needed job", "+db +needed +job")
		before := strings.Fields(kubectl(t, "-n", ns, "get", "pods", "web", "db", "needed", "-o", "jsonpath={.items[*].status.podIP}"))
		enter(t, stageBeforeOutage) // Earlier, the node could be off for so long that its pods are evicted.
		in(t, spare, "systemctl poweroff")
		eventually(t, 3*time.Minute, "the host is off", func() error {
			if _, err := cluster.Do(context.Background(), "pid", fmt.Sprint(spare)); err == nil {
				return fmt.Errorf("it runs")
			}
			return nil
		})
		waitForOutput(t, "Failed Terminated", "get", "-n", ns, "pod", "job", "-o", "jsonpath={.status.phase} {.status.reason}")
		kubectl(t, "-n", ns, "delete", "pod", "needed", "--force")

		enterOutageStage(t, stageNoPeers)
		if err := cluster.Stop(context.Background(), spare); err != nil { // releases the host's network and loop devices
			t.Fatal(err)
		}
		if err := cluster.Start(context.Background(), spare); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		wantRecorded("all", "-job -db -needed")
		waitForHostPort(t, 8082)
		if who := value(waitForHostPort(t, 8081), "who"); who != "remembered" {
			t.Errorf("got the ConfigMap value %q, want remembered", who)
		}
		wantRecorded("db needed job", "+db +db +needed +needed +job")
		now := strings.Fields(in(t, spare, `cat /var/lib/cni/results/tripod-*-eth0 | grep -o '"address":"[^/]*' | cut -d'"' -f4`))
		if len(now) < 4 || slices.ContainsFunc(now, func(a string) bool { return slices.Contains(before, a) }) {
			t.Errorf("pods have the addresses %v, and had %v", now, before)
		}
		t.Logf("the last pods run %.0f s after the boot", time.Since(began).Seconds())

		enter(t, stageAfterOutage)
		wantRecorded("all", "-job -db -needed -needed")
		waitForOutput(t, "true 1", "get", "-n", ns, "pod", "web", "-o", "jsonpath={.status.containerStatuses[0].ready} {.status.containerStatuses[0].restartCount}")
		eventually(t, time.Minute, "a pod has its token", func() error {
			_, err := tryKubectl("-n", ns, "exec", "db", "--", "test", "-s", "/var/run/secrets/kubernetes.io/serviceaccount/token")
			return err
		})
	})
	in(t, spare, "rm /etc/noded/pods/web.yaml")
	kubectl(t, "-n", ns, "delete", "pods,pvc", "--all", "--timeout=3m")
	eventually(t, 2*time.Minute, "the claim's volume is gone", func() error {
		if out := kubectl(t, "get", "pv", "-o", "jsonpath={.items[*].spec.claimRef.namespace}"); strings.Contains(out, ns) {
			return fmt.Errorf("there are volumes of %s", out)
		}
		return nil
	})
}
