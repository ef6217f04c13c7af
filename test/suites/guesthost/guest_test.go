//go:build cluster

package guesthost

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const (
	stepTimeout = 5 * time.Minute // for one step of an emulated host, on a busy machine
	mib         = 1 << 20
	podsCgroup  = "/sys/fs/cgroup/kubepods.slice"

	reservedMemoryBytes = 1000 * mib
	podPIDLimit         = 100
	// nodedConfigYAML are in the host's noded.yaml.
	nodedConfigYAML = `taints: ["guest=yes:NoSchedule"]
systemReserved: {memory: 1000Mi}
podPidsLimit: 100
memoryReservationPolicy: TieredReservation
evictionPressureTransitionPeriod: 2s
`
)

var (
	keepHostRunning = flag.Bool("keep", false, "leave the host on")

	bed  *testbed.Testbed
	api  *kubernetes.Clientset
	node string
)

func TestMain(m *testing.M) {
	flag.Parse()
	code, err := run(m)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

func run(m *testing.M) (code int, err error) {
	if bed, err = testbed.Start(context.Background(), testbed.Spec{Name: "guesthost", Attach: true}); err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, bed.Close(code != 0 || err != nil)) }()
	if api, err = bed.Cluster().Client(""); err != nil {
		return 0, err
	}
	node = bed.Fleet.Prefix + "vm"
	if !*keepHostRunning {
		defer func() {
			if _, down := runGuestHostTool("down"); err == nil {
				err = down
			}
		}()
	}
	out, err := runGuestHostTool("up")
	if fmt.Println(out); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// runGuestHostTool runs test/harness/guest/host, and returns its trimmed standard output.
func runGuestHostTool(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*stepTimeout)
	defer cancel()
	command := []string{"GUEST_SETTINGS=" + nodedConfigYAML}
	if !testing.Short() {
		command = append(command, "GUEST_CPUS=2") // The tests of CPU weights need two.
	}
	out, err := bed.TryLocal(ctx, `exec env "$@"`, slices.Concat(command, []string{"test/harness/guest/host"}, args)...)
	if err != nil {
		err = fmt.Errorf("host %s: %w", strings.Join(args, " "), err)
	}
	return out, err
}

// runOnHost runs a script on the host.
func runOnHost(t *testing.T, script string, args ...any) string {
	t.Helper()
	out, err := runGuestHostTool("in", "sh", "-euc", fmt.Sprintf(script, args...))
	testbed.Must(t, err)
	return out
}

// readInts runs a script on the host and parses its output as integers.
func readInts(t *testing.T, script string, args ...any) (out []int64) {
	t.Helper()
	for f := range strings.FieldsSeq(runOnHost(t, script, args...)) {
		n, err := strconv.ParseInt(f, 10, 64)
		testbed.Must(t, err)
		out = append(out, n)
	}
	return out
}

// await polls only once a second, because each poll can cost the emulated host more than 100 ms.
func await(t *testing.T, what string, f func() error) {
	t.Helper()
	poll.UntilNoError(t, stepTimeout, what, f, poll.Every(time.Second))
}

// testNamespace is a namespace that is deleted with its pods when the test ends.
type testNamespace struct {
	*testing.T
	name string
}

func newTestNamespace(t *testing.T) testNamespace {
	exempt := map[string]string{"pod-security.kubernetes.io/enforce": "privileged"} // The pods use the host's network and directories.
	ns, err := api.CoreV1().Namespaces().Create(t.Context(), &v1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "guest-", Labels: exempt}}, metav1.CreateOptions{})
	testbed.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := runGuestHostTool("in", "journalctl", "--no-pager", "-n", "60", "-u", "noded", "--since", "-"+strconv.Itoa(int(time.Since(ns.CreationTimestamp.Time).Seconds()))+"s") // it may be off
			t.Log(journal)
		}
		bed.Kubectl(t, "delete", "-n", ns.Name, "pods", "--all", "--grace-period=1", "--wait=false")
		testbed.Eventually(t, 3*stepTimeout, "the pods are gone", func() error { // deleting 51 pods exceeds the timeout of one kubectl command
			left, err := api.CoreV1().Pods(ns.Name).List(context.Background(), metav1.ListOptions{})
			if err == nil && len(left.Items) > 0 {
				err = fmt.Errorf("%d are left", len(left.Items))
			}
			return err
		})
		testbed.Must(t, api.CoreV1().Namespaces().Delete(context.Background(), ns.Name, metav1.DeleteOptions{}))
	})
	await(t, "the namespace takes pods", func() error {
		_, err := api.CoreV1().ServiceAccounts(ns.Name).Get(t.Context(), "default", metav1.GetOptions{})
		return err
	})
	return testNamespace{t, ns.Name}
}

const (
	guaranteed = `limits: {cpu: "1", memory: 100Mi}`
	bestEffort = ``
)

// podManifest returns the manifest of a pod that runs a script. It mounts the host's /var/tmp/NAMESPACE at /host, a tmpfs at
// /memory, and the optional Secret s at /secret.
func (s testNamespace) podManifest(name, resources, script string, more ...string) string {
	return fmt.Sprintf(`---
{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {%s nodeSelector: {kubernetes.io/hostname: %s}, tolerations: [{key: guest, operator: Exists}], automountServiceAccountToken: false,
 volumes: [{name: host, hostPath: {path: %s, type: DirectoryOrCreate}}, {name: memory, emptyDir: {medium: Memory}}, {name: secret, secret: {secretName: s, optional: true}}],
 containers: [{name: c, image: "tripod.local/client:1", command: [sh, -c, %q], resources: {%s},
  volumeMounts: [{name: host, mountPath: /host}, {name: memory, mountPath: /memory}, {name: secret, mountPath: /secret}]}]}}
`, name, strings.Join(more, " "), node, s.dir(), script, resources)
}

func (s testNamespace) dir() string { return "/var/tmp/" + s.name }

// hostNetwork avoids running the CNI plugins on the slow emulated CPUs.
const hostNetwork = "hostNetwork: true,"

func (s testNamespace) apply(manifests ...string) {
	s.Helper()
	bed.Apply(s, s.name, strings.Join(manifests, ""))
}

// waitForPod returns the pod once it satisfies the condition.
func (s testNamespace) waitForPod(name, what string, condition func(*v1.Pod) bool) (pod *v1.Pod) {
	s.Helper()
	await(s.T, "pod "+name+" "+what, func() (err error) {
		if pod, err = api.CoreV1().Pods(s.name).Get(s.Context(), name, metav1.GetOptions{}); err == nil && !condition(pod) {
			err = fmt.Errorf("got the status %v", &pod.Status)
		}
		return err
	})
	return pod
}

func (s testNamespace) waitForRunning(name string) *v1.Pod {
	s.Helper()
	return s.waitForPod(name, "runs", func(p *v1.Pod) bool {
		return len(p.Status.ContainerStatuses) > 0 && containerStatus(p).State.Running != nil
	})
}

// wantNotRestarted fails the test unless the pod still runs the same container.
func (s testNamespace) wantNotRestarted(was *v1.Pod) {
	s.Helper()
	if now := s.waitForRunning(was.Name); containerStatus(now).ContainerID != containerStatus(was).ContainerID || runOnHost(s.T, "cat %s/cgroup.procs", containerCgroup(was)) == "" {
		s.Errorf("pod %s was restarted: %v", was.Name, &now.Status)
	}
}

// waitForFiles waits until pods have made these files in /host.
func (s testNamespace) waitForFiles(files ...string) {
	s.Helper()
	await(s.T, "pods write "+strings.Join(files, ", "), func() error {
		_, err := runGuestHostTool(append([]string{"in", "env", "-C", s.dir(), "ls"}, files...)...)
		return err
	})
}

func containerStatus(p *v1.Pod) v1.ContainerStatus { return p.Status.ContainerStatuses[0] }

var cgroupTree = cgroups.Tree{Driver: cgroups.Systemd}

func podCgroup(p *v1.Pod) string { return "/sys/fs/cgroup" + cgroupTree.Pod(p.UID, p.Status.QOSClass) }

// containerCgroup returns the cgroup that has the processes of a pod's first container.
func containerCgroup(p *v1.Pod) string {
	scope := cgroupTree.Container(podCgroup(p), strings.TrimPrefix(containerStatus(p).ContainerID, "containerd://"))
	if os.Getenv("FLEET_OCI_RUNTIME") == "crun" {
		return scope + "/container"
	}
	return scope
}

// allocateMemoryScript returns a script that allocates mibs MiB, creates /host/NAME and keeps the memory allocated.
func allocateMemoryScript(mibs int, name string) string {
	return fmt.Sprintf("dd if=/dev/zero bs=%dM count=1 | (head -c 1 >/host/%s.part; mv /host/%[2]s.part /host/%[2]s; sleep 3000)", mibs, name)
}

// disableHugePages turns transparent huge pages off for this test. The tests fill memory with zeros, and under memory
// pressure Linux 6.12 frees the zero-filled parts of huge pages instead of swapping them or killing the process.
func disableHugePages(t *testing.T) {
	t.Helper()
	const script = "echo %s >/sys/kernel/mm/transparent_hugepage/enabled"
	t.Cleanup(func() { runOnHost(t, script, "always") })
	runOnHost(t, script, "never")
}

// waitForHealthyNode waits until the node is Ready, has no pressure condition and is schedulable.
func waitForHealthyNode(t *testing.T) (n *v1.Node) {
	t.Helper()
	await(t, "the node is well", func() (err error) {
		if n, err = api.CoreV1().Nodes().Get(t.Context(), node, metav1.GetOptions{}); err != nil {
			return err
		}
		for _, c := range n.Status.Conditions {
			if (c.Status == v1.ConditionTrue) != (c.Type == v1.NodeReady) {
				return fmt.Errorf("%s is %s: %s", c.Type, c.Status, c.Message)
			}
		}
		if len(n.Spec.Taints) > 1 {
			return fmt.Errorf("it has the taints %v", n.Spec.Taints)
		}
		return nil
	})
	return n
}
