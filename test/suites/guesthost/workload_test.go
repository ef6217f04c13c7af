//go:build cluster

package guesthost

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// serverManifest is a web server on the node %s that serves a local volume. With externalTrafficPolicy Local, only that
// node may announce the load balancer address.
const serverManifest = `---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {storageClassName: local, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: server},
 spec: {type: LoadBalancer, externalTrafficPolicy: Local, selector: {app: server}, ports: [{port: 80, targetPort: 8080}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: server, labels: {app: server}}, spec: {
 nodeSelector: {kubernetes.io/hostname: %s}, tolerations: [{operator: Exists}], automountServiceAccountToken: false,
 volumes: [{name: data, persistentVolumeClaim: {claimName: data}}],
 containers: [{name: c, image: "tripod.local/client:1", volumeMounts: [{name: data, mountPath: /data}],
  resources: {requests: {memory: 50Mi}, limits: {memory: 100Mi}},
  command: [sh, -c, 'trap ": >/data/terminated; exit" TERM; busybox httpd -f -p 8080 -h /data & wait']}]}}
`

// clientManifest takes the names of the pod and of its node.
const clientManifest = `---
{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {nodeName: %s, tolerations: [{operator: Exists}], automountServiceAccountToken: false,
 containers: [{name: c, image: "tripod.local/client:1", command: [sh, -c, 'trap exit TERM; sleep 9000 & wait']}]}}
`

// policyManifest admits pods with the label access=granted, and the CIDR %q.
const policyManifest = `---
{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: server}, spec: {podSelector: {matchLabels: {app: server}},
 ingress: [{from: [{podSelector: {matchLabels: {access: granted}}}, {ipBlock: {cidr: %q}}]}]}}
`

// TestWorkload shares its pods between the subtests, because pods start slowly on the emulated host.
func TestWorkload(t *testing.T) {
	s, page := newTestNamespace(t), rand.Text()
	gateway := netip.MustParseAddr(bed.Cluster().Gateway())
	s.apply(fmt.Sprintf(policyManifest, netip.PrefixFrom(gateway, gateway.BitLen())), fmt.Sprintf(serverManifest, node),
		fmt.Sprintf(clientManifest, "same-node", node), fmt.Sprintf(clientManifest, "other-node", bed.Host(1).Name()))
	for _, name := range []string{"server", "same-node", "other-node"} {
		s.waitForRunning(name)
	}
	s.runInPod("server", "echo "+page+" >/data/index.html")

	run := func(name string, check func(workload)) {
		t.Run(name, func(t *testing.T) { check(workload{testNamespace{t, s.name}, page}) })
	}
	run("Confinement", workload.checkConfinement)
	run("LocalVolume", workload.checkVolume)
	run("LoadBalancer", workload.checkLoadBalancer)
	run("NetworkPolicy", func(w workload) { w.checkPolicy("same-node", "other-node") })
	run("Reboot", workload.checkReboot)
	run("VolumeDeletion", workload.checkVolumeDeletion)
}

// workload is the server and the clients of TestWorkload.
type workload struct {
	testNamespace
	page string // the content of index.html on the volume
}

func (s testNamespace) runInPod(pod, script string) string {
	s.Helper()
	return bed.Kubectl(s, "-n", s.name, "exec", pod, "--", "sh", "-ec", script)
}

func (w workload) checkConfinement() {
	got := w.runInPod("server", "cat /proc/1/attr/current /proc/1/cgroup /sys/fs/cgroup/memory.max")
	if want := "cri-containerd.apparmor.d (enforce)\n0::/\n104857600"; got != want {
		w.Errorf("got the AppArmor profile, cgroups and memory limit %q, want %q", got, want)
	}
}

func (w workload) checkVolume() {
	got := strings.Fields(w.runInPod("server", "cat /data/index.html; df -Pm /data | tail -n 1"))
	if len(got) < 2 || got[0] != w.page || !strings.HasPrefix(got[1], "/dev/") {
		w.Fatalf("got the page and the file system %q, want %s on a block device", got, w.page)
	}
	if out := w.runInPod("server", "busybox fallocate -l 100000000 /data/large 2>&1 || true; rm /data/large"); !strings.Contains(out, "No space left") {
		w.Errorf("allocating 100 MB on a volume of 64 MiB: got %q, want no space left", out)
	}
	if table := runOnHost(w.T, "dmsetup table %s", got[1]); !strings.Contains(table, " linear 7:") {
		w.Errorf("got the table %q, want a linear mapping of a loop device", table)
	}
	properties := runOnHost(w.T, "udevadm trigger --settle %[1]s; udevadm info -q property %[1]s", got[1])
	if strings.Contains(properties, "ID_FS_TYPE=") || !strings.Contains(properties, "UDEV_DISABLE_PERSISTENT_STORAGE_RULES_FLAG=1") {
		w.Errorf("got these udev properties, want noded's rules to keep udev from probing the volume:\n%s", properties)
	}
}

func (w workload) checkLoadBalancer() {
	mac := runOnHost(w.T, "cat /sys/class/net/enp0s2/address")
	await(w.T, "the virtual machine serves the load balancer address", func() error {
		service, err := api.CoreV1().Services(w.name).Get(w.Context(), "server", metav1.GetOptions{})
		if err != nil {
			return err
		}
		if len(service.Status.LoadBalancer.Ingress) == 0 {
			return fmt.Errorf("got the status %v, want an address", &service.Status)
		}
		address := service.Status.LoadBalancer.Ingress[0].IP
		page, err := bed.Fleet.Run(w.Context(), "curl", "-sS", "--noproxy", "*", "-m", "10", "http://"+net.JoinHostPort(address, "80"))
		if strings.TrimSpace(page) != w.page {
			return fmt.Errorf("got the page %q and the error %v, want %q", page, err, w.page)
		}
		if neighbour, err := bed.Fleet.Run(w.Context(), "ip", "neigh", "show", address); !strings.Contains(neighbour, mac) {
			return fmt.Errorf("got the neighbour entry %q and the error %v, want the MAC address %s", neighbour, err, mac)
		}
		return nil
	})
}

// checkPolicy grants access to one client and revokes it from the other.
func (w workload) checkPolicy(allowed, denied string) {
	bed.Kubectl(w, "-n", w.name, "label", "--overwrite", "pod", denied, "access=revoked")
	bed.Kubectl(w, "-n", w.name, "label", "--overwrite", "pod", allowed, "access=granted")
	await(w.T, "pod "+allowed+" reaches the Service by its name", func() error {
		if got := w.runInPod(allowed, "curl -sS -m 10 http://server 2>&1 || true"); got != w.page {
			return fmt.Errorf("got %q, want %q", got, w.page)
		}
		return nil
	})
	server := net.JoinHostPort(w.waitForRunning("server").Status.PodIP, "8080")
	// curl exits with 7 if the connection is rejected, and with 28 if its packets are dropped.
	if got := w.runInPod(denied, "curl -s --connect-timeout 5 http://"+server+" || echo $?"); got != "7" && got != "28" {
		w.Errorf("pod %s: got %q, want curl's exit code for a failed connection", denied, got)
	}
}

func (w workload) checkReboot() {
	before := waitForHealthyNode(w.T).Status.NodeInfo.BootID
	_, err := runGuestHostTool("reboot")
	testbed.Must(w.T, err)
	if waitForHealthyNode(w.T).Status.NodeInfo.BootID == before {
		w.Fatalf("got the boot ID %s again, want a new one", before)
	}
	for _, name := range []string{"server", "same-node"} {
		w.waitForPod(name, "runs again", func(p *v1.Pod) bool {
			return containerStatus(p).State.Running != nil && containerStatus(p).RestartCount == 1
		})
	}
	// The server gets SIGTERM only if its AppArmor profile accepts signals from the profile of runc.
	if files := w.runInPod("server", "ls /data"); !strings.Contains(files, "terminated") {
		w.Errorf("got the files %q, want the file that the server writes on SIGTERM", files)
	}
	w.checkVolume()
	w.checkLoadBalancer()
	w.checkPolicy("other-node", "same-node")
}

func (w workload) checkVolumeDeletion() {
	bed.Kubectl(w, "-n", w.name, "delete", "pods,pvc", "--all")
	await(w.T, "the volume and its loop device are removed", func() error {
		if left := runOnHost(w.T, "losetup --all; ls /dev/mapper | grep tripod; ls /var/lib/noded/disks/volumes"); left != "" {
			return fmt.Errorf("got %q, want nothing", left)
		}
		return nil
	})
}
