//go:build cluster

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/test/fleet"
)

// runtimeHost is a node whose containerd is under test, and a namespace for its pods.
type runtimeHost struct {
	hostIndex int
	node, ns  string
}

// A node supports the features of its containerd version and explains how to get the others. With RUNTIMES="1.7 2"
// (make suite NAME=runtimes), the spare host is upgraded from Debian's containerd to each version in turn while pods run.
func TestContainerd_FeaturesByVersion(t *testing.T) {
	upgrades := strings.Fields(os.Getenv("RUNTIMES"))
	h := runtimeHost{hostIndex: 2}
	if len(upgrades) > 0 {
		h.hostIndex = spare
		joinSpareHost(t)
	} else {
		parallel(t)
	}
	h.node, h.ns = cluster.Host(h.hostIndex), namespace(t)
	t.Run("installed version", h.checkFeatures)
	for _, version := range upgrades {
		t.Run("upgraded to "+version, func(t *testing.T) { h.checkContainerdUpgrade(t, version) })
		t.Run("on "+version, h.checkFeatures)
		t.Run("joined again on "+version, h.checkGeneratedConfig)
	}
	if len(upgrades) > 0 && h.hasContainerd2(t) {
		t.Run("IDs outlast noded and a power cut", h.checkIDAllocation)
		t.Run("checkpoints", h.checkContainerCheckpoint)
	}
}

// joinSpareHost joins the spare host as a tainted node, and resets it when the test ends.
func joinSpareHost(t *testing.T) {
	bootSpare(t)
	t.Cleanup(func() {
		in(t, spare, "noded reset --yes; mv /root/noded.yaml /etc/noded; rm /var/lib/noded/images/client.tar")
		kubectl(t, "delete", "node", cluster.Host(spare))
		installRuntime(t, "debian")
	})
	// The host's root is an overlayfs, for which few kernels support ID-mapped mounts. containerd's directory is on a
	// real disk.
	in(t, spare, `cp /etc/noded/noded.yaml /root; cp /srv/images/client.tar /var/lib/noded/images
		printf 'stateDir: /var/lib/containerd/noded\ntaints: [spare:NoSchedule]\nevictionHard: {nodefs.available: 1Gi, imagefs.available: 1Gi}\n' >/etc/noded/noded.yaml`)
	in(t, spare, "noded join "+token(t, "node"))
}

func installRuntime(t *testing.T, what string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Minute) // it may have to be downloaded
	defer cancel()
	if out, err := exec.CommandContext(ctx, filepath.Join(filepath.Dir(fleet.Script()), "runtime"), fmt.Sprint(spare), what).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// createPod creates a sleeping pod. spec and container are extra YAML fields, each followed by a comma.
func (h runtimeHost) createPod(t *testing.T, name, spec, container string) {
	t.Helper()
	apply(t, h.ns, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {%s nodeName: %s, terminationGracePeriodSeconds: 1,
  containers: [{%s name: c, image: "tripod.local/client:1", command: [sh, -c, "echo here; trap exit USR1; while sleep 1; do :; done"]}]}}`, name, spec, h.node, container))
	t.Cleanup(func() { h.deletePod(t, name) })
}

func (h runtimeHost) deletePod(t *testing.T, pod string) {
	t.Helper()
	if t.Failed() {
		t.Log(tryKubectl("-n", h.ns, "describe", "pod", pod))
	}
	kubectl(t, "-n", h.ns, "delete", "pod", pod, "--ignore-not-found", "--timeout=3m")
}

func (h runtimeHost) waitForField(t *testing.T, pod, path, want string) {
	t.Helper()
	waitForOutput(t, "<"+want+">", "-n", h.ns, "get", "pod", pod, "-o", "jsonpath=<{"+path+"}>")
}

func (h runtimeHost) waitForEvent(t *testing.T, pod, want string) {
	t.Helper()
	waitForOutput(t, want, "-n", h.ns, "get", "events", "--field-selector", "involvedObject.name="+pod)
}

// execInPod runs a script in a pod as soon as that runs.
func (h runtimeHost) execInPod(t *testing.T, pod, script string) (out string) {
	t.Helper()
	eventually(t, 3*time.Minute, pod+" runs "+script, func() (err error) {
		out, err = tryKubectl("-n", h.ns, "exec", pod, "--", "sh", "-ec", script)
		return err
	})
	return strings.Join(strings.Fields(out), " ")
}

// hasContainerd2 reports whether the host runs containerd 2.
func (h runtimeHost) hasContainerd2(t *testing.T) bool {
	t.Helper()
	return strings.Contains(in(t, h.hostIndex, "containerd --version"), "/containerd/v2 ")
}

func (h runtimeHost) requestCheckpoint(pod string) (string, error) {
	return tryKubectl("create", "--raw", "/api/v1/nodes/"+h.node+"/proxy/checkpoint/"+h.ns+"/"+pod+"/c", "-f", "/dev/null")
}

const (
	userNamespace      = "hostUsers: false,"
	strictGroups       = "securityContext: {runAsUser: 1000, runAsGroup: 2000, supplementalGroups: [3000], supplementalGroupsPolicy: Strict},"
	runtimeTestVolumes = `volumes: [{name: image, image: {reference: "tripod.local/client:1"}}, {name: disk, emptyDir: {}}, {name: memory, emptyDir: {medium: Memory}}],`
	runtimeTestMounts  = `volumeMounts: [{name: image, mountPath: /image}, {name: image, mountPath: /part, subPath: etc}, {name: disk, mountPath: /disk},
    {name: memory, mountPath: /memory, readOnly: true, recursiveReadOnly: IfPossible}],`
)

func (h runtimeHost) checkFeatures(t *testing.T) {
	h.createPod(t, "plain", runtimeTestVolumes, runtimeTestMounts)
	h.createPod(t, "users", userNamespace+runtimeTestVolumes+"securityContext: {fsGroup: 200},", runtimeTestMounts)
	h.createPod(t, "strict", strictGroups, "")
	if got := h.execInPod(t, "plain", "cat /proc/self/uid_map; stat -c %u /image/etc/passwd"); got != "0 0 4294967295 0" {
		t.Errorf("a plain pod has %s", got)
	}
	waitForOutput(t, "here", "-n", h.ns, "logs", "plain")
	h.waitForStats(t, "plain")
	const recursiveReadOnlyPath = `.status.containerStatuses[0].volumeMounts[?(@.name=="memory")].recursiveReadOnly`
	_, refusal := h.requestCheckpoint("plain")
	if !h.hasContainerd2(t) {
		h.waitForField(t, "plain", recursiveReadOnlyPath, "Disabled")
		h.waitForField(t, "strict", ".status.reason", "SupplementalGroupsPolicyNotSupported")
		h.waitForEvent(t, "users", "runtime does not support user namespaces: upgrade the node to containerd 2.0")
		h.waitForField(t, "users", ".status.phase", "Pending")
		if refusal == nil || !strings.Contains(refusal.Error(), "they need containerd 2.0") {
			t.Errorf("a checkpoint: %v", refusal)
		}
		return
	}
	waitForOutput(t, `{"recursiveReadOnlyMounts":true,"userNamespaces":true} {"supplementalGroupsPolicy":true}`,
		"get", "node", h.node, "-o", "jsonpath={.status.runtimeHandlers[0].features} {.status.features}")
	h.waitForField(t, "plain", recursiveReadOnlyPath, "Enabled")
	h.waitForField(t, "strict", ".status.containerStatuses[0].user.linux", `{"gid":2000,"supplementalGroups":[2000,3000],"uid":1000}`)
	if refusal == nil || !strings.Contains(refusal.Error(), "apt-get install criu") {
		t.Errorf("a checkpoint without criu: %v", refusal)
	}

	const account = "/var/run/secrets/kubernetes.io/serviceaccount/token"
	if got := h.execInPod(t, "users", "touch /disk/new; stat -L -c %u:%g /etc/passwd /etc/hosts /image/etc/passwd /part/passwd /disk/new /memory "+account); got != "0:0 0:0 0:0 0:0 0:200 0:200 0:200" {
		t.Errorf("in a user namespace, files are of %s", got)
	}
	if first, count := h.userNamespaceIDRange(t, "users"); first < 65536 || count != 65536 {
		t.Errorf("a pod has %d IDs from %d on", count, first)
	}
	h.execInPod(t, "users", "curl -sk https://kubernetes.default/version")
	h.waitForStats(t, "users")
	kubectl(t, "-n", h.ns, "debug", "users", "-c", "debug", "--target=c", "--profile=baseline", "--image=tripod.local/client:1", "--", "cat", "/proc/self/uid_map")
	waitForOutput(t, " 65536", "-n", h.ns, "logs", "users", "-c", "debug")
}

// userNamespaceIDRange returns the range of host IDs that is mapped into a pod's user namespace.
func (h runtimeHost) userNamespaceIDRange(t *testing.T, pod string) (first, count int64) {
	t.Helper()
	got := h.execInPod(t, pod, "cat /proc/self/uid_map")
	if _, err := fmt.Sscanf(got, "0 %d %d", &first, &count); err != nil || got != h.execInPod(t, pod, "cat /proc/self/gid_map") {
		t.Fatalf("pod %s has users %q, and other groups: %v", pod, got, err)
	}
	return first, count
}

// waitForStats waits until the summary has the pod's statistics from both containerd and cgroups.
func (h runtimeHost) waitForStats(t *testing.T, pod string) {
	t.Helper()
	eventually(t, 3*time.Minute, "figures of "+pod, func() error {
		var summary struct {
			Pods []struct {
				PodRef     struct{ Name, Namespace string }
				Network    struct{ Name string }
				Containers []struct {
					Memory struct{ WorkingSetBytes int64 }
					Rootfs struct{ UsedBytes int64 }
				}
			}
		}
		if err := json.Unmarshal([]byte(kubectl(t, "get", "--raw", "/api/v1/nodes/"+h.node+"/proxy/stats/summary")), &summary); err != nil {
			return err
		}
		for _, p := range summary.Pods {
			if p.PodRef.Name == pod && p.PodRef.Namespace == h.ns && p.Network.Name == "eth0" && len(p.Containers) == 1 &&
				p.Containers[0].Memory.WorkingSetBytes > 0 && p.Containers[0].Rootfs.UsedBytes > 0 {
				return nil
			}
		}
		return fmt.Errorf("got %+v", summary.Pods)
	})
}

// checkContainerdUpgrade checks that a pod started by the old containerd keeps running, restarts and terminates under the new one, and
// that image archives are still imported.
func (h runtimeHost) checkContainerdUpgrade(t *testing.T, version string) {
	const self, restarts = "cat /proc/1/stat | cut -d' ' -f22; ls /image/etc/passwd", ".status.containerStatuses[0].restartCount"
	h.createPod(t, "former", runtimeTestVolumes, runtimeTestMounts)
	before := h.execInPod(t, "former", self)
	address := kubectl(t, "-n", h.ns, "get", "pod", "former", "-o", "jsonpath={.status.podIP}")
	installRuntime(t, version)
	waitForOutput(t, "containerd://"+version, "get", "node", h.node, "-o", "jsonpath={.status.nodeInfo.containerRuntimeVersion}")
	if after := h.execInPod(t, "former", self); after != before {
		t.Errorf("its process began at %s, and now at %s", before, after)
	}
	h.waitForField(t, "former", restarts, "0")
	h.waitForStats(t, "former")
	h.execInPod(t, "former", "kill -USR1 1")
	h.waitForField(t, "former", restarts, "1")
	h.execInPod(t, "former", self)
	h.waitForField(t, "former", ".status.podIP", address)
	h.deletePod(t, "former")

	in(t, h.hostIndex, "ctr -n k8s.io images ls -q | xargs ctr -n k8s.io images rm --sync; cd /var/lib/noded/images; gzip -1 <client.tar >.new; touch -r client.tar .new; mv .new client.tar; systemctl restart noded")
	h.createPod(t, "imported", runtimeTestVolumes, runtimeTestMounts)
	h.execInPod(t, "imported", self)
	in(t, h.hostIndex, "cd /var/lib/noded/images; cp /srv/images/client.tar .new; mv .new client.tar")
}

// fakeRuntime is an OCI runtime that calls runc, except that it fakes checkpoints without criu.
const fakeRuntime = `#!/bin/sh
touch /run/gpu-runtime-ran
case "$*" in *" checkpoint "*) while [ "$1" != --image-path ]; do shift; done; mkdir -p "$2"; touch "$2/pstree.img"; exit ;; esac
exec runc "$@"`

// addRuntimeClass adds a runtime handler as docs/workloads/devices.md describes, and returns the pod field that selects it.
func (h runtimeHost) addRuntimeClass(t *testing.T) string {
	in(t, h.hostIndex, "cat >/usr/local/bin/gpu-runtime <<'X'\n"+fakeRuntime+"\nX\nchmod +x /usr/local/bin/gpu-runtime")
	file, plugin, head := "/etc/containerd/config.toml", "io.containerd.grpc.v1.cri", ""
	if h.hasContainerd2(t) {
		plugin = "io.containerd.cri.v1.runtime"
	}
	if strings.Contains(in(t, h.hostIndex, "cat "+file), "\nimports = ") { // containerd 2.2 and later
		file, head = "/etc/containerd/conf.d/gpu.toml", "version = 3"
	}
	in(t, h.hostIndex, fmt.Sprintf(`mkdir -p /etc/containerd/conf.d; cp /etc/containerd/config.toml /root
		cat >>%s <<X
%s
[plugins."%s".containerd.runtimes.gpu]
  runtime_type = "io.containerd.runc.v2"
  [plugins."%[3]s".containerd.runtimes.gpu.options]
    BinaryName = "/usr/local/bin/gpu-runtime"
    $(grep -m 1 SystemdCgroup /root/config.toml)
X
		systemctl restart containerd; rm -f /run/gpu-runtime-ran`, file, head, plugin))
	apply(t, h.ns, "{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: "+h.ns+"}, handler: gpu}")
	t.Cleanup(func() {
		kubectl(t, "delete", "runtimeclass", h.ns)
		in(t, h.hostIndex, "rm -f /usr/local/bin/gpu-runtime /etc/containerd/conf.d/gpu.toml; mv /root/config.toml /etc/containerd; systemctl restart containerd")
	})
	return "runtimeClassName: " + h.ns + ","
}

// checkGeneratedConfig checks that the containerd configuration written by noded works, also with an additional
// handler.
func (h runtimeHost) checkGeneratedConfig(t *testing.T) {
	in(t, h.hostIndex, "noded join "+token(t, "node"))
	h.createPod(t, "gpu", h.addRuntimeClass(t), "")
	h.createPod(t, "cpu", "", "")
	h.execInPod(t, "gpu", "true")
	h.execInPod(t, "cpu", "true")
	in(t, h.hostIndex, "test -e /run/gpu-runtime-ran; noded status")
	h.deletePod(t, "gpu")
	h.deletePod(t, "cpu")

	in(t, h.hostIndex, "sed -i -e 's/Cgroup = true/Cgroup = false/;t' -e 's/Cgroup = false/Cgroup = true/' /etc/containerd/config.toml; systemctl restart containerd")
	eventually(t, time.Minute, "noded reports the cgroup driver mismatch", func() error {
		_, err := tryIn(h.hostIndex, "noded status | grep 'set SystemdCgroup'")
		return err
	})
}

// checkIDAllocation gives the host user namespace IDs for two pods, and checks that a third pod waits until one of them
// is deleted.
func (h runtimeHost) checkIDAllocation(t *testing.T) {
	const first, count = 1 << 20, 2 << 16
	t.Cleanup(func() { in(t, h.hostIndex, "sed -i /^kubelet:/d /etc/subuid /etc/subgid") })
	in(t, h.hostIndex, fmt.Sprintf(`echo kubelet:%d:%d | tee -a /etc/subuid >>/etc/subgid
		echo 'userNamespaces: {idsPerPod: %d}' >>/etc/noded/noded.yaml; systemctl restart noded`, first, 2*count, count))
	h.createPod(t, "one", userNamespace+runtimeTestVolumes, runtimeTestMounts)
	h.createPod(t, "two", userNamespace, "")
	one, n := h.userNamespaceIDRange(t, "one")
	two, _ := h.userNamespaceIDRange(t, "two")
	if min(one, two) != first || max(one, two) != first+count || n != count {
		t.Fatalf("the pods have %d IDs, from %d and %d on", n, one, two)
	}
	h.execInPod(t, "one", "touch /disk/kept; chown 70000 /disk/kept")

	in(t, h.hostIndex, "systemctl restart noded")
	h.createPod(t, "three", userNamespace, "")
	h.waitForEvent(t, "three", "IDs are free for its user namespace")
	waitForOutput(t, "\nkubelet_started_user_namespaced_pods_errors_total ", "get", "--raw", "/api/v1/nodes/"+h.node+"/proxy/metrics")
	if err := cluster.Kill(t.Context(), h.hostIndex); err != nil {
		t.Fatal(err)
	}
	if err := cluster.Start(t.Context(), h.hostIndex); err != nil {
		t.Fatal(err)
	}
	if again, _ := h.userNamespaceIDRange(t, "one"); again != one || h.execInPod(t, "one", "stat -c %u /disk/kept /image/etc") != "70000 0" {
		t.Errorf("after a power cut a pod's IDs begin at %d, not at %d, or its files are another's", again, one)
	}
	h.deletePod(t, "two")
	if three, _ := h.userNamespaceIDRange(t, "three"); three != two {
		t.Errorf("the third pod's IDs begin at %d, the free ones at %d", three, two)
	}
}

// checkContainerCheckpoint checkpoints containers. criu fails on kernels newer than itself, and the caller must then get its error.
// The container keeps running in both cases.
func (h runtimeHost) checkContainerCheckpoint(t *testing.T) {
	installRuntime(t, "criu")
	h.createPod(t, "stand-in", h.addRuntimeClass(t), "")
	h.createPod(t, "criu", "", "")
	for _, pod := range []string{"stand-in", "criu"} {
		h.execInPod(t, pod, "echo evidence >/left")
		out, err := h.requestCheckpoint(pod)
		var answer struct{ Items []string }
		switch {
		case pod == "criu" && err != nil && strings.Contains(err.Error(), "criu failed"):
			t.Logf("no checkpoint by criu on this kernel: %v", err)
		case err != nil || json.Unmarshal([]byte(out), &answer) != nil || len(answer.Items) != 1:
			t.Fatalf("%s: %s, %v", pod, out, err)
		default:
			got := in(t, h.hostIndex, "a="+answer.Items[0]+"; stat -c %a $a ${a%/*}; tar -tf $a | grep -c checkpoint/pstree.img; tar -xOf $a rootfs-diff.tar | tar -xzO left")
			if got != "600\n700\n1\nevidence\n" {
				t.Errorf("%s: %q", answer.Items[0], got)
			}
		}
		h.execInPod(t, pod, "cat /left")
		h.waitForField(t, pod, ".status.containerStatuses[0].restartCount", "0")
	}
}
