package guesthost

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/test/cluster"
	"github.com/tripod-cluster/tripod/test/fleet"
)

const (
	patience = 5 * time.Minute // for one step of an emulated host, on a busy machine
	mib      = 1 << 20
	allPods  = "/sys/fs/cgroup/kubepods.slice"

	reserved = 1000 * mib
	podPIDs  = 100
	// settings are in the host's noded.yaml.
	settings = `taints: ["guest=yes:NoSchedule"]
systemReserved: {memory: 1000Mi}
podPidsLimit: 100
memoryReservationPolicy: TieredReservation
evictionPressureTransitionPeriod: 2s
`
)

var (
	keep = flag.Bool("keep", false, "leave the host on")

	fleetOf cluster.Cluster
	api     *kubernetes.Clientset
	node    string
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
	if fleetOf, err = cluster.FromEnv(); err != nil {
		return 0, err
	}
	if api, err = fleetOf.Client(""); err != nil {
		return 0, err
	}
	node = strings.TrimSuffix(fleetOf.Host(0), "0") + "vm"
	if !*keep {
		defer func() {
			if _, down := host("down"); err == nil {
				err = down
			}
		}()
	}
	out, err := host("up")
	if fmt.Print(out); err != nil {
		return 0, err
	}
	return m.Run(), nil
}

// host runs test/guest/host, and returns its standard output.
func host(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, filepath.Join(fleet.Top(), "test/guest/host"), args...)
	var errs bytes.Buffer
	cmd.Stderr, cmd.WaitDelay, cmd.Env = &errs, 5*time.Second, append(os.Environ(), "GUEST_SETTINGS="+settings)
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("host %s: %w\n%s%s", strings.Join(args, " "), err, out, &errs)
	}
	return string(out), err
}

// in runs a script on the host.
func in(t *testing.T, script string, args ...any) string {
	t.Helper()
	out, err := host("in", "sh", "-euc", fmt.Sprintf(script, args...))
	must(t, err)
	return strings.TrimSpace(out)
}

// numbers are those that a script prints on the host.
func numbers(t *testing.T, script string, args ...any) (out []int64) {
	t.Helper()
	for f := range strings.FieldsSeq(in(t, script, args...)) {
		n, err := strconv.ParseInt(f, 10, 64)
		must(t, err)
		out = append(out, n)
	}
	return out
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await asks once a second: each question may cost the host more than a tenth of that.
func await(t *testing.T, what string, f func() error) {
	t.Helper()
	poll.UntilNoError(t, patience, what, f, poll.Every(time.Second))
}

// A space is a namespace, whose pods are gone when its test is.
type space struct {
	*testing.T
	name string
}

func newSpace(t *testing.T) space {
	ns, err := api.CoreV1().Namespaces().Create(t.Context(), &v1.Namespace{ObjectMeta: metav1.ObjectMeta{GenerateName: "guest-"}}, metav1.CreateOptions{})
	must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			journal, _ := host("in", "journalctl", "--no-pager", "-n", "60", "-u", "noded", "--since", "-"+strconv.Itoa(int(time.Since(ns.CreationTimestamp.Time).Seconds()))+"s") // it may be off
			t.Log(journal)
		}
		_, err := fleetOf.Kubectl("delete", "-n", ns.Name, "pods", "--all", "--grace-period=1", "--wait=false")
		must(t, err)
		cluster.Eventually(t, 3*patience, "the pods are gone", func() error { // 51 take longer than a kubectl may
			left, err := api.CoreV1().Pods(ns.Name).List(context.Background(), metav1.ListOptions{})
			if err == nil && len(left.Items) > 0 {
				err = fmt.Errorf("%d are left", len(left.Items))
			}
			return err
		})
		must(t, api.CoreV1().Namespaces().Delete(context.Background(), ns.Name, metav1.DeleteOptions{}))
	})
	await(t, "the namespace takes pods", func() error {
		_, err := api.CoreV1().ServiceAccounts(ns.Name).Get(t.Context(), "default", metav1.GetOptions{})
		return err
	})
	return space{t, ns.Name}
}

const (
	guaranteed = `limits: {cpu: "1", memory: 100Mi}`
	bestEffort = ``
)

// pod is the manifest of one that runs a script. It has the host's /var/tmp/NAMESPACE at /host, memory at /memory, and the
// Secret s, if there is one, at /secret.
func (s space) pod(name, resources, script string, more ...string) string {
	return fmt.Sprintf(`---
{apiVersion: v1, kind: Pod, metadata: {name: %s}, spec: {%s nodeSelector: {kubernetes.io/hostname: %s}, tolerations: [{key: guest, operator: Exists}], automountServiceAccountToken: false,
 volumes: [{name: host, hostPath: {path: %s, type: DirectoryOrCreate}}, {name: memory, emptyDir: {medium: Memory}}, {name: secret, secret: {secretName: s, optional: true}}],
 containers: [{name: c, image: "tripod.local/client:1", command: [sh, -c, %q], resources: {%s},
  volumeMounts: [{name: host, mountPath: /host}, {name: memory, mountPath: /memory}, {name: secret, mountPath: /secret}]}]}}
`, name, strings.Join(more, " "), node, s.dir(), script, resources)
}

func (s space) dir() string { return "/var/tmp/" + s.name }

// hostNetwork spares the emulated processors the network's plugins.
const hostNetwork = "hostNetwork: true,"

func (s space) apply(manifests ...string) {
	s.Helper()
	_, err := fleetOf.Apply(s.name, strings.Join(manifests, ""))
	must(s.T, err)
}

func (s space) kubectl(args ...string) string {
	s.Helper()
	out, err := fleetOf.Kubectl(append([]string{"-n", s.name}, args...)...)
	must(s.T, err)
	return out
}

// until returns a pod when it is so.
func (s space) until(name, what string, so func(*v1.Pod) bool) (pod *v1.Pod) {
	s.Helper()
	await(s.T, "pod "+name+" "+what, func() (err error) {
		if pod, err = api.CoreV1().Pods(s.name).Get(s.Context(), name, metav1.GetOptions{}); err == nil && !so(pod) {
			err = fmt.Errorf("its status is %v", &pod.Status)
		}
		return err
	})
	return pod
}

func (s space) running(name string) *v1.Pod {
	s.Helper()
	return s.until(name, "runs", func(p *v1.Pod) bool { return len(p.Status.ContainerStatuses) > 0 && status(p).State.Running != nil })
}

// unharmed fails unless the container of a pod that ran still does.
func (s space) unharmed(was *v1.Pod) {
	s.Helper()
	if now := s.running(was.Name); status(now).ContainerID != status(was).ContainerID || in(s.T, "cat %s/cgroup.procs", containerGroup(was)) == "" {
		s.Errorf("pod %s was restarted: %v", was.Name, &now.Status)
	}
}

// wrote waits until pods have made these files in /host.
func (s space) wrote(files ...string) {
	s.Helper()
	await(s.T, "pods write "+strings.Join(files, ", "), func() error {
		_, err := host(append([]string{"in", "env", "-C", s.dir(), "ls"}, files...)...)
		return err
	})
}

func status(p *v1.Pod) v1.ContainerStatus { return p.Status.ContainerStatuses[0] }

var tree = cgroups.Tree{Driver: cgroups.Systemd}

func podGroup(p *v1.Pod) string { return "/sys/fs/cgroup" + tree.Pod(p.UID, p.Status.QOSClass) }

func containerGroup(p *v1.Pod) string {
	return tree.Container(podGroup(p), strings.TrimPrefix(status(p).ContainerID, "containerd://"))
}

// hold is a script that takes so many MiB, makes a file of that name in /host, and keeps them.
func hold(mibs int, name string) string {
	return fmt.Sprintf("dd if=/dev/zero bs=%dM count=1 | (head -c 1 >/host/%s.part; mv /host/%[2]s.part /host/%[2]s; sleep 3000)", mibs, name)
}

// well waits until the node is ready, under no pressure, and takes pods.
func well(t *testing.T) (n *v1.Node) {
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
