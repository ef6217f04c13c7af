//go:build cluster

package fencing

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

const namespace = "fencing"

// These are the values of the label "app" in movable.yaml and exempt.yaml.
var (
	movableApps = []string{"db", "web"}
	exemptApps  = []string{"daemon", "local", "opted-out"}
)

// deployWorkloads replaces the workloads of an earlier test with a new database and the other pods, on firstHost.
func deployWorkloads(t *testing.T) *sharedVolume {
	stopAttacher := startAttacher(t, bed.Host(1))
	defer stopAttacher()
	bed.Host(1).Kubectl(t, "delete", "--ignore-not-found", "namespace/"+namespace, "pv/shared", "pv/local")
	bed.Host(1).Kubectl(t, "create", "namespace", namespace)
	for _, h := range bed.Hosts() {
		h.Await(t, `test "$(ctr -n k8s.io images list -q | grep -cE '^tripod.local/(postgres|web):1$')" = 2`)
	}
	apply(t, "kube-system", "driver.yaml")
	bed.Host(1).Kubectl(t, "-n", "kube-system", "rollout", "status", "daemonset/shared-csi")

	volume := startSharedVolume(t)
	scheduleOnlyOn(t, firstHost, func() {
		apply(t, namespace, "movable.yaml", "STORAGE_HOST", volume.address.IP.String(), "STORAGE_PORT", strconv.Itoa(volume.address.Port))
		apply(t, namespace, "exempt.yaml", "LOCAL_NODE", firstHost.Name())
		client := bed.Host(1).Client(t)
		for _, app := range slices.Concat(movableApps, exemptApps) {
			waitForPod(t, client, app, firstHost)
		}
	})
	return volume
}

// apply applies a file in testdata, after replacing each placeholder with the value that follows it.
func apply(t *testing.T, namespace, file string, replacements ...string) {
	t.Helper()
	manifest, err := os.ReadFile(filepath.Join("testdata", file))
	testbed.Must(t, err)
	bed.Apply(t, namespace, strings.NewReplacer(replacements...).Replace(string(manifest)))
}

// scheduleOnlyOn cordons the other nodes during create. A node selector would exempt the pods from fencing.
func scheduleOnlyOn(t *testing.T, h testbed.Host, create func()) {
	t.Helper()
	others := "--selector=" + v1.LabelHostname + "!=" + h.Name()
	h.Kubectl(t, "cordon", others)
	defer h.Kubectl(t, "uncordon", others)
	create()
}

func listPods(t *testing.T, client kubernetes.Interface, options metav1.ListOptions) (pods []v1.Pod) {
	t.Helper()
	testbed.Await(t, "the list of pods", func() error {
		list, err := client.CoreV1().Pods(namespace).List(t.Context(), options)
		if err == nil {
			pods = list.Items
		}
		return err
	})
	return pods
}

// podsOn returns the pods of a host by their label "app".
func podsOn(t *testing.T, client kubernetes.Interface, h testbed.Host) map[string]v1.Pod {
	t.Helper()
	pods := map[string]v1.Pod{}
	for _, pod := range listPods(t, client, metav1.ListOptions{FieldSelector: "spec.nodeName=" + h.Name()}) {
		pods[pod.Labels["app"]] = pod
	}
	return pods
}

// waitForPod returns a ready pod of the application on one of the hosts.
func waitForPod(t *testing.T, client kubernetes.Interface, app string, hosts ...testbed.Host) (found v1.Pod) {
	t.Helper()
	testbed.Await(t, fmt.Sprintf("a ready pod of %s on hosts %v", app, hosts), func() error {
		var states []string
		for _, pod := range listPods(t, client, metav1.ListOptions{LabelSelector: "app=" + app}) {
			if isReady(&pod) && slices.Contains(hosts, hostOf(t, pod)) {
				found = pod
				return nil
			}
			states = append(states, fmt.Sprintf("%s on %q: %v", pod.Name, pod.Spec.NodeName, &pod.Status))
		}
		return fmt.Errorf("got %v", states)
	})
	return found
}

func isReady(pod *v1.Pod) bool {
	return pod.DeletionTimestamp == nil && slices.ContainsFunc(pod.Status.Conditions, func(c v1.PodCondition) bool {
		return c.Type == v1.PodReady && c.Status == v1.ConditionTrue
	})
}

// containerID returns the ID of the pod's only container, which changes with every restart.
func containerID(pod v1.Pod) string {
	if len(pod.Status.ContainerStatuses) == 0 {
		return ""
	}
	return strings.TrimPrefix(pod.Status.ContainerStatuses[0].ContainerID, "containerd://")
}

// liveContainers asks containerd for the IDs of the containers that have processes, because the API may be out of date.
func liveContainers(t *testing.T, h testbed.Host) []string {
	t.Helper()
	return strings.Fields(h.Run(t, "ctr -n k8s.io tasks list -q"))
}

// requestPod sends an HTTP request from the host to a pod that runs the web image.
func requestPod(h testbed.Host, pod v1.Pod, timeoutSeconds int) error {
	_, err := h.Try(fmt.Sprintf("wget -nv -t 1 -T %d -O /dev/null http://%s/", timeoutSeconds, net.JoinHostPort(pod.Status.PodIP, "8080")))
	return err
}
