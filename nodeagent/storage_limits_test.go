package nodeagent

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/internal/volumestats"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// ListContainerStats reports each container's memory usage as the size of its writable layer too.
func (h *host) ListContainerStats(context.Context, *runtimeapi.ListContainerStatsRequest) (*runtimeapi.ListContainerStatsResponse, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := &runtimeapi.ListContainerStatsResponse{}
	for id, c := range h.containers {
		out.Stats = append(out.Stats, &runtimeapi.ContainerStats{Attributes: &runtimeapi.ContainerAttributes{Id: id, Metadata: c.Metadata, Labels: c.Labels},
			Memory: &runtimeapi.MemoryUsage{WorkingSetBytes: &runtimeapi.UInt64Value{Value: h.memory[id]}}, WritableLayer: &runtimeapi.FilesystemUsage{UsedBytes: &runtimeapi.UInt64Value{Value: h.memory[id]}}})
	}
	return out, nil
}

// checkStorageLimits runs one round of volume measurement and storage limit eviction.
func (n *rig) checkStorageLimits() {
	var wg sync.WaitGroup
	n.volumeStats.Refresh(context.Background(), &wg)
	wg.Wait()
	n.evictions.EnforceStorageLimits(context.Background())
}

func TestStorageLimit_PodIsEvicted(t *testing.T) {
	limit := resource.MustParse("1Mi")
	mib := bytes.Repeat([]byte("x"), 1<<20)
	for name, c := range map[string]struct {
		write func(n *rig, h *host, p *v1.Pod) error
		want  string
	}{
		"nothing": {func(*rig, *host, *v1.Pod) error { return nil }, ""},
		"a volume": {func(n *rig, _ *host, p *v1.Pod) error {
			return os.WriteFile(filepath.Join(n.volumes.PodDir(p.UID), "volumes/scratch/f"), mib, 0o600)
		}, `Usage of EmptyDir volume "scratch" exceeds the limit "1Mi". `},
		"a container": {func(_ *rig, h *host, _ *v1.Pod) error {
			for id := range h.containers {
				h.memory[id] = 3 << 20
			}
			return nil
		}, "Pod ephemeral local storage usage exceeds the total limit of containers 2Mi. "},
		"a log": {func(n *rig, _ *host, p *v1.Pod) error {
			dir := filepath.Join(cri.LogDir(n.cfg.PodLogsDir, cri.PodRef(p)), p.Spec.Containers[0].Name)
			if err := os.MkdirAll(dir, 0o755); err != nil {
				return err
			}
			return os.WriteFile(dir+"/0.log", append(mib, mib...), 0o600)
		}, "Pod ephemeral local storage usage exceeds the total limit of containers 2Mi. "},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			n, p := agentOn(t, h, t.TempDir()), podOf("p", "-/-/-/-")
			p.Spec.Volumes = []v1.Volume{{Name: "scratch", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{SizeLimit: &limit}}}}
			p.Spec.Containers[0].VolumeMounts = []v1.VolumeMount{{Name: "scratch", MountPath: "/scratch"}}
			p.Spec.Containers[0].Resources.Limits = v1.ResourceList{v1.ResourceEphemeralStorage: resource.MustParse("2Mi")}
			h.run(p)
			for _, c := range h.containers {
				c.Labels = map[string]string{ktypes.KubernetesPodUIDLabel: string(p.UID), ktypes.KubernetesPodNameLabel: p.Name, ktypes.KubernetesPodNamespaceLabel: p.Namespace,
					ktypes.KubernetesContainerNameLabel: p.Spec.Containers[0].Name}
			}
			n.tell(p)
			if err := n.volumes.Prepare(t.Context(), p); err != nil {
				t.Fatal(err)
			}
			if err := c.write(n, h, p); err != nil {
				t.Fatal(err)
			}
			n.checkStorageLimits()
			stop := n.workers.get(p.UID).snapshot().Stop
			switch {
			case c.want == "" && stop != nil:
				t.Errorf("got stop %+v, want no eviction", stop)
			case c.want != "" && (stop == nil || stop.Reason != "Evicted" || stop.Message != c.want || !n.hasEvent(c.want)):
				t.Errorf("got %+v, want %q", stop, c.want)
			}
		})
	}
}

// fixedPVCUsage reports the same usage for every PVC, and none for other volumes.
type fixedPVCUsage struct{ *volumes.Manager }

func (fixedPVCUsage) Space(_ context.Context, _ *v1.Pod, v *v1.Volume, _ int64) (kind.Space, error) {
	if v.PersistentVolumeClaim == nil {
		return kind.Space{}, volumes.ErrNotMeasured
	}
	return kind.Space{Capacity: 100, Available: 60, Used: 30, Inodes: 10, InodesFree: 9, InodesUsed: 1}, nil
}

func TestVolumeMetrics_SharedPVCReportedOnce(t *testing.T) {
	n := agentOn(t, newHost(t), t.TempDir())
	for _, name := range []string{"a", "b"} { // Both pods use the same PVC.
		p := podOf(name, "-/-/-/-")
		p.Spec.Volumes = []v1.Volume{{Name: "data", VolumeSource: v1.VolumeSource{PersistentVolumeClaim: &v1.PersistentVolumeClaimVolumeSource{ClaimName: "c"}}},
			{Name: "other", VolumeSource: v1.VolumeSource{CSI: &v1.CSIVolumeSource{Driver: "d"}}}}
		n.watch.onPodAddedOrChanged(p)
	}
	cache := volumestats.New(fixedPVCUsage{n.volumes}, n.workers.Active, n.cfg.Logger)
	var wg sync.WaitGroup
	cache.Refresh(t.Context(), &wg)
	wg.Wait()
	r := prometheus.NewRegistry()
	r.MustRegister(cache)
	all, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range all {
		for _, m := range f.Metric {
			got = append(got, strings.TrimPrefix(f.GetName(), "kubelet_volume_stats_")+" "+m.Label[0].GetValue()+"/"+m.Label[1].GetValue()+" "+resource.NewQuantity(int64(m.Gauge.GetValue()), resource.DecimalSI).String())
		}
	}
	ns := podOf("a", "-/-/-/-").Namespace
	const world = "_state_of_world 2, "
	want := "available_bytes NS/c 60, capacity_bytes NS/c 100, inodes NS/c 10, inodes_free NS/c 9, inodes_used NS/c 1, used_bytes NS/c 30, " +
		"volume_manager_total_volumes kubernetes.io/csi:d/actual" + world + "volume_manager_total_volumes kubernetes.io/csi:d/desired" + world +
		"volume_manager_total_volumes kubernetes.io/unknown/actual" + world + "volume_manager_total_volumes kubernetes.io/unknown/desired_state_of_world 2"
	if g := strings.Join(got, ", "); g != strings.ReplaceAll(want, "NS", ns) {
		t.Errorf("got %s, want %s", g, strings.ReplaceAll(want, "NS", ns))
	}
}
