//go:build cluster

package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/bench/figure"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// benchVolumeLatency measures the time from PVC creation to the mounted volume.
func benchVolumeLatency(t *testing.T, r *benchFixture) []figure.Figure {
	r.installCSIDriver(t)
	ns := r.createNamespace(t)
	w := r.watchPods(t, ns)

	all := make([]startupTimingsList, len(r.nodes))
	var names []string
	for i := range r.podsPerNode {
		for k, n := range r.nodes {
			name := fmt.Sprintf("one-%03d-%s", i, n.agentName)
			r.createVolume(t, n, ns, name)
			all[k] = append(all[k], r.startVolumePods(t, w, n, ns, name)...)
			names = append(names, name)
		}
		if (i+1)%r.deleteBatchSize == 0 || i+1 == r.podsPerNode {
			r.deletePodsAndWait(t, ns, names...)
			names = nil
		}
	}
	var figures []figure.Figure
	add := func(how string) {
		for k, n := range r.nodes {
			r.readMountAndStartTimes(t, n, all[k])
		}
		figures = append(figures, startupLatencyFigures(how, all)...)
	}
	add(fmt.Sprintf("%d one by one", r.podsPerNode))

	for k, n := range r.nodes {
		var names []string
		for i := range r.concurrentVolumePods {
			names = append(names, fmt.Sprintf("many-%03d-%s", i, n.agentName))
			r.createVolume(t, n, ns, names[i])
		}
		all[k] = r.startVolumePods(t, w, n, ns, names...)
		r.deletePodsAndWait(t, ns, names...)
	}
	add(fmt.Sprintf("%d at once", r.concurrentVolumePods))
	return figures
}

// installCSIDriver runs the CSI driver on the nodes until the subtest ends and its pods are gone.
func (r *benchFixture) installCSIDriver(t *testing.T) {
	t.Helper()
	ns := r.createNamespace(t)
	bed.ExemptNamespace(t, ns)
	var names []string
	for _, n := range r.nodes {
		names = append(names, n.name())
		t.Cleanup(func() { bed.Host(n.host).Run(t, "rm -rf /var/lib/csidriver") })
	}
	t.Cleanup(func() {
		bed.Kubectl(t, "delete", "csidriver", testbed.CSIDriver)
		bed.Kubectl(t, "-n", ns, "delete", "daemonset", "driver", "--cascade=foreground")
	})
	bed.Apply(t, ns, testbed.CSIDriverOn(names...))
	for _, n := range r.nodes {
		eventually(t, "the driver registers on "+n.name(), func() error {
			c, err := r.client.StorageV1().CSINodes().Get(t.Context(), n.name(), metav1.GetOptions{})
			if err != nil {
				return err
			}
			for _, d := range c.Spec.Drivers {
				if d.Name == testbed.CSIDriver {
					return nil
				}
			}
			return fmt.Errorf("got the drivers %v", c.Spec.Drivers)
		})
	}
}

// startupTimings holds one pod's startup latencies, measured from its PVC's create request.
type startupTimings struct {
	name                             string
	began                            time.Time
	bound, mounted, started, running time.Duration
}

type startupTimingsList []*startupTimings

// createVolume creates a volume and a PersistentVolume that is pre-bound to the named PVC.
func (r *benchFixture) createVolume(t *testing.T, n node, ns, name string) {
	t.Helper()
	bed.Host(n.host).Run(t, fmt.Sprintf(`d=/var/lib/csidriver/volumes/%[1]s; mkdir -p $d/data; echo '{"ID":"%[1]s","Bytes":1048576}' >$d/volume.json`, name))
	_, err := r.client.CoreV1().PersistentVolumes().Create(t.Context(), &corev1.PersistentVolume{
		ObjectMeta: metav1.ObjectMeta{Name: ns + "-" + name},
		Spec: corev1.PersistentVolumeSpec{
			Capacity:                      corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Mi")},
			AccessModes:                   []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			PersistentVolumeReclaimPolicy: corev1.PersistentVolumeReclaimRetain,
			ClaimRef:                      &corev1.ObjectReference{Namespace: ns, Name: name},
			PersistentVolumeSource:        corev1.PersistentVolumeSource{CSI: &corev1.CSIPersistentVolumeSource{Driver: testbed.CSIDriver, VolumeHandle: name}},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
}

// startVolumePods creates PVCs and their pods, and returns when all pods are running.
func (r *benchFixture) startVolumePods(t *testing.T, w *podWatcher, n node, ns string, names ...string) startupTimingsList {
	t.Helper()
	all := make(startupTimingsList, len(names))
	failed := make(chan error, len(names))
	for i, name := range names {
		all[i] = &startupTimings{name: name, began: time.Now()}
		go func() { failed <- r.createPVCAndPod(t.Context(), n, ns, name) }()
	}
	for range names {
		if err := <-failed; err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range all {
		seen := w.awaitPodState(t, s.name, "runs", func(s podStateTimes) time.Time { return s.running })
		s.bound, s.running = seen.bound.Sub(s.began), seen.running.Sub(s.began)
	}
	return all
}

func (r *benchFixture) createPVCAndPod(ctx context.Context, n node, ns, name string) error {
	none := ""
	_, err := r.client.CoreV1().PersistentVolumeClaims(ns).Create(ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: corev1.PersistentVolumeClaimSpec{
			StorageClassName: &none, VolumeName: ns + "-" + name, AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Mi")}},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	// Without a grace period, a deleted pod would leave the API at once, and its teardown would slow down the next pods.
	grace := int64(1)
	pod := &corev1.Pod{
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Spec: corev1.PodSpec{
			TerminationGracePeriodSeconds: &grace,
			Containers: []corev1.Container{{
				Name: "c", Image: "tripod.local/client:1", Command: []string{"sh", "-c", ">/v/started; exec sleep infinity"},
				VolumeMounts: []corev1.VolumeMount{{Name: "v", MountPath: "/v"}},
			}},
			Volumes: []corev1.Volume{{Name: "v", VolumeSource: corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}}}},
		},
	}
	n.pinPodToNode(&pod.Spec)
	_, err = r.client.CoreV1().Pods(ns).Create(ctx, pod, metav1.CreateOptions{})
	return err
}

// deletePodsAndWait deletes pods and waits until they are gone, so that their teardown does not overlap the next measurement.
func (r *benchFixture) deletePodsAndWait(t *testing.T, ns string, names ...string) {
	t.Helper()
	for _, name := range names {
		if err := r.client.CoreV1().Pods(ns).Delete(t.Context(), name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "the pods are gone", func() error {
		l, err := r.client.CoreV1().Pods(ns).List(t.Context(), metav1.ListOptions{})
		if err == nil && len(l.Items) > 0 {
			err = fmt.Errorf("%d are left", len(l.Items))
		}
		return err
	})
	for _, name := range names {
		if err := r.client.CoreV1().PersistentVolumes().Delete(t.Context(), ns+"-"+name, metav1.DeleteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
}

// readMountAndStartTimes fills in the mount and process start times, which are recorded only on the host.
func (r *benchFixture) readMountAndStartTimes(t *testing.T, n node, all startupTimingsList) {
	t.Helper()
	output := bed.Host(n.host).Run(t, "cd /var/lib/csidriver; grep NodePublishVolume done; cd volumes; stat -c '%.9Y started %n' */data/started")
	mounted, started := map[string]time.Time{}, map[string]time.Time{}
	for line := range strings.Lines(output) {
		var when, what, which string
		if _, err := fmt.Sscan(line, &when, &what, &which); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		var ns int64
		if _, err := fmt.Sscan(strings.Replace(when, ".", "", 1), &ns); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		name, _, _ := strings.Cut(which, "/")
		if what == "started" {
			started[name] = time.Unix(0, ns)
		} else if mounted[name].IsZero() {
			mounted[name] = time.Unix(0, ns)
		}
	}
	for _, s := range all {
		if mounted[s.name].IsZero() || started[s.name].IsZero() {
			t.Fatalf("%s runs on %s, and its volume was never mounted, or not written to", s.name, n.name())
		}
		s.mounted, s.started = mounted[s.name].Sub(s.began), started[s.name].Sub(s.began)
	}
}

// startupLatencyFigures builds the figures from each node's startup latencies, noded's first.
func startupLatencyFigures(how string, all []startupTimingsList) []figure.Figure {
	var figures []figure.Figure
	for _, m := range []struct {
		what string
		of   func(*startupTimings) time.Duration
	}{
		{"claim to mounted volume", func(s *startupTimings) time.Duration { return s.mounted }},
		{"claim to process with the volume", func(s *startupTimings) time.Duration { return s.started }},
		{"claim to Running", func(s *startupTimings) time.Duration { return s.running }},
		{"claim to bound pod, the scheduler's part", func(s *startupTimings) time.Duration { return s.bound }},
		{"bound pod to mounted volume", func(s *startupTimings) time.Duration { return s.mounted - s.bound }},
	} {
		figures = append(figures, quantiles(m.what+", "+how, all, m.of)...)
	}
	return figures
}
