package nodeagent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
)

// recordedVolumeResizes logs the resizes of volumes with the host's other changes, or fails them with err.
type recordedVolumeResizes struct {
	podVolumes
	host *host
	err  error
}

func (r *recordedVolumeResizes) ResizeMemoryVolume(_ *v1.Pod, v *v1.Volume) error {
	r.host.mu.Lock()
	defer r.host.mu.Unlock()
	if r.err == nil {
		r.host.note("volume %s %d", v.Name, v.EmptyDir.SizeLimit.Value()>>20)
	}
	return r.err
}

func agentWithVolumeResizes(t *testing.T, h *host, dir string) (*rig, *recordedVolumeResizes) {
	n := agentOn(t, h, dir)
	resizes := &recordedVolumeResizes{podVolumes: n.workers.deps.volumes, host: h}
	n.workers.deps.volumes = resizes
	return n, resizes
}

// withMemoryVolumes gives the pod a memory-backed volume x, y, … for each size. No container mounts them.
func withMemoryVolumes(p *v1.Pod, sizes ...string) *v1.Pod {
	p.Spec.Volumes = nil
	for i, size := range sizes {
		source := &v1.EmptyDirVolumeSource{Medium: v1.StorageMediumMemory, SizeLimit: new(resource.MustParse(size))}
		p.Spec.Volumes = append(p.Spec.Volumes, v1.Volume{Name: string(rune('x' + i)), VolumeSource: v1.VolumeSource{EmptyDir: source}})
	}
	return p
}

func expectResizeSteps(t *testing.T, h *host, p *v1.Pod, steps, conditions string) {
	t.Helper()
	if got := h.took(); got != steps || change(p) != conditions {
		t.Errorf("got the steps %q and conditions %q, want %q and %q", got, change(p), steps, conditions)
	}
}

func TestResizeVolume_ShrinksBeforeAndGrowsAfterTheLimits(t *testing.T) {
	h := newHost(t)
	n, _ := agentWithVolumeResizes(t, h, t.TempDir())
	p := withMemoryVolumes(podOf("p", "100m/200m/32Mi/64Mi"), "16Mi", "32Mi")
	h.run(p)
	p = n.tell(p)
	expectResizeSteps(t, h, p, "pod p 102/20000/64", "")
	p = n.tell(withMemoryVolumes(asks(p, "100m/200m/32Mi/128Mi"), "96Mi", "8Mi"))
	expectResizeSteps(t, h, p, "volume y 8, pod p 102/20000/128, p-a 102/20000/128, volume x 96", "")
}

func TestResizeVolume_WaitsWithADeferredResize(t *testing.T) {
	h := newHost(t)
	n, _ := agentWithVolumeResizes(t, h, t.TempDir())
	other, p := podOf("other", "1/-/-/-"), withMemoryVolumes(podOf("p", "100m/-/-/-"), "16Mi")
	h.run(other)
	h.run(p)
	n.tell(other)
	p = n.tell(p)
	h.took()
	p = n.tell(withMemoryVolumes(asks(p, "1500m/-/-/-"), "32Mi"))
	expectResizeSteps(t, h, p, "", "PodResizePending Deferred")
	p = n.tell(asks(p, "100m/-/-/-"))
	expectResizeSteps(t, h, p, "volume x 32", "")
}

func TestResizeVolume_FailureIsReportedAndRetriedAfterARestart(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	n, resizes := agentWithVolumeResizes(t, h, dir)
	p := withMemoryVolumes(podOf("p", "100m/-/-/-"), "32Mi")
	h.run(p)
	p = n.tell(p)
	h.took()
	resizes.err = errors.New("too full")
	p = n.tell(withMemoryVolumes(asks(p), "16Mi"))
	expectResizeSteps(t, h, p, "", "PodResizeInProgress Error")

	n, _ = agentWithVolumeResizes(t, h, dir)
	p = n.tell(p)
	expectResizeSteps(t, h, p, "pod p 102/0/0, volume x 16", "")
}

func TestResizeVolume_AllocationWithoutVolumes(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	n, _ := agentWithVolumeResizes(t, h, dir)
	p := podOf("p", "100m/-/-/-")
	h.run(p)
	p = n.tell(p)
	saved, err := os.ReadFile(filepath.Join(dir, "pods", "p", allocationFile))
	if err != nil || strings.Contains(string(saved), "volumes") {
		t.Fatalf("got %s and %v, want an allocation in the format of 0.2.0", saved, err)
	}
	h.took()

	n, _ = agentWithVolumeResizes(t, h, dir)
	p = n.tell(withMemoryVolumes(p, "32Mi"))
	expectResizeSteps(t, h, p, "pod p 102/0/0", "")

	n, _ = agentWithVolumeResizes(t, h, dir) // The pod is resized while noded is down.
	p = n.tell(withMemoryVolumes(asks(p), "64Mi"))
	expectResizeSteps(t, h, p, "pod p 102/0/0, volume x 64", "")
}
