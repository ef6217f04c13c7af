package nodeagent

import (
	"cmp"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// allocations remembers the resources that each pod of the node was granted,
// which are others than it asks for while a resize waits, and those that each
// of its containers is held to, which lag behind while a resize is under way.
// Both are in a file beside the pod's volumes, for the noded that comes next.
type allocations struct {
	dir func(types.UID) string // with a pod's files
	log *slog.Logger

	mu   sync.Mutex
	pods map[types.UID]*allocation
}

type allocation struct {
	Generation int64                              `json:"generation"` // of the pod that the resources were granted to
	Granted    map[string]v1.ResourceRequirements `json:"granted"`    // by container name; of the pod as a whole, by ""
	Held       map[string]v1.ResourceRequirements `json:"held"`       // by container ID; of the pod as a whole, by ""

	// Volumes has the memory-backed volumes that have a sizeLimit, by name.
	Volumes map[string]volumeAllocation `json:"volumes,omitempty"`

	// Judged is set where the noded that admitted the pod looked at all that the pod asks for.
	Judged bool `json:"judged,omitempty"`

	refused *refusedResize // what the pod asked for last
}

// volumeAllocation has the sizeLimit that a volume was granted and the one that was last applied, in bytes.
type volumeAllocation struct {
	Granted int64 `json:"granted"`
	Held    int64 `json:"held"`
}

// grantVolumes grants the sizes in the pod's spec. A volume without an entry is mounted with that size.
func (al *allocation) grantVolumes(pod *v1.Pod) {
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		size := pods.MemoryVolumeSize(v)
		if size <= 0 {
			continue
		}
		if al.Volumes == nil {
			al.Volumes = map[string]volumeAllocation{}
		}
		al.Volumes[v.Name] = volumeAllocation{Granted: size, Held: cmp.Or(al.Volumes[v.Name].Held, size)}
	}
}

// refusedResize is why a pod was not granted what it asks for.
type refusedResize struct {
	refusal
	generation int64 // of the pod that asked
}

const allocationFile = "allocation.json"

func newAllocations(dir func(types.UID) string, log *slog.Logger) *allocations {
	return &allocations{dir: dir, log: log, pods: map[types.UID]*allocation{}}
}

// takeOver reads what an earlier noded granted the pod; false when none did. A
// noded that kept no such file told the API what it gave.
func (as *allocations) takeOver(pod *v1.Pod) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	al := &allocation{Held: map[string]v1.ResourceRequirements{}}
	b, err := os.ReadFile(filepath.Join(as.dir(pod.UID), allocationFile))
	if err == nil {
		err = json.Unmarshal(b, al)
	}
	if err == nil {
		as.adoptVolumes(pod, al)
		as.pods[pod.UID] = al
		return true
	}
	if !errors.Is(err, os.ErrNotExist) {
		as.log.Warn("cannot read the pod's resource allocation; using its status instead", "pod", pod.Namespace+"/"+pod.Name, "err", err)
	}
	// Without its directory the pod ran before the host was installed anew, which may not do for it what it did.
	if _, missing := os.Stat(as.dir(pod.UID)); pod.Status.StartTime == nil || errors.Is(missing, os.ErrNotExist) {
		return false
	}
	al = &allocation{Judged: !errors.Is(err, os.ErrNotExist), Generation: pod.Status.ObservedGeneration, Granted: resourcesOf(pod), Held: map[string]v1.ResourceRequirements{}}
	for _, list := range [][]v1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses} {
		for _, s := range list {
			if s.Resources != nil {
				al.Granted[s.Name] = *s.Resources
				al.Held[containerID(s)] = *s.Resources
			}
		}
	}
	as.adoptVolumes(pod, al)
	as.pods[pod.UID] = al
	return true
}

// adoptVolumes records the sizes of a pod's volumes if the allocation lacks them. It saves them at once, because the
// pod may be resized while noded is down.
func (as *allocations) adoptVolumes(pod *v1.Pod, al *allocation) {
	if al.Volumes != nil {
		return
	}
	al.grantVolumes(pod)
	if al.Volumes != nil {
		as.save(pod.UID, al)
	}
}

func containerID(s v1.ContainerStatus) string {
	return strings.TrimPrefix(s.ContainerID, "containerd://")
}

func resourcesOf(pod *v1.Pod) map[string]v1.ResourceRequirements {
	out := map[string]v1.ResourceRequirements{}
	if pod.Spec.Resources != nil {
		out[""] = *pod.Spec.Resources
	}
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for _, c := range list {
			out[c.Name] = c.Resources
		}
	}
	return out
}

// grant gives the pod what it asks for.
func (as *allocations) grant(pod *v1.Pod) {
	as.mu.Lock()
	defer as.mu.Unlock()
	al := as.pods[pod.UID]
	if al == nil {
		al = &allocation{Judged: true, Held: map[string]v1.ResourceRequirements{}}
		as.pods[pod.UID] = al
	}
	al.Generation, al.Granted, al.refused = pod.Generation, resourcesOf(pod), nil
	al.grantVolumes(pod)
	as.save(pod.UID, al)
}

func (as *allocations) judged(uid types.UID) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	al := as.pods[uid]
	return al != nil && al.Judged
}

// refuse notes why the pod was not granted what it asks for; it returns
// whether that is news.
func (as *allocations) refuse(pod *v1.Pod, r refusal) bool {
	as.mu.Lock()
	defer as.mu.Unlock()
	al := as.pods[pod.UID]
	if al == nil {
		return false
	}
	was := al.refused
	al.refused = &refusedResize{r, pod.Generation}
	return was == nil || was.reason != r.reason || was.generation != pod.Generation
}

// hold notes what a container is held to, or (id "") the pod as a whole.
func (as *allocations) hold(uid types.UID, id string, r v1.ResourceRequirements) {
	as.mu.Lock()
	defer as.mu.Unlock()
	if al := as.pods[uid]; al != nil {
		al.Held[id] = r
		as.save(uid, al)
	}
}

// holdVolume records the sizeLimit in bytes that was applied to a memory-backed volume.
func (as *allocations) holdVolume(uid types.UID, name string, size int64) {
	as.mu.Lock()
	defer as.mu.Unlock()
	if al := as.pods[uid]; al != nil && al.Volumes != nil {
		al.Volumes[name] = volumeAllocation{Granted: al.Volumes[name].Granted, Held: size}
		as.save(uid, al)
	}
}

// release forgets a container that was removed.
func (as *allocations) release(uid types.UID, id string) {
	as.mu.Lock()
	defer as.mu.Unlock()
	if al := as.pods[uid]; al != nil {
		delete(al.Held, id)
	}
}

func (as *allocations) drop(uid types.UID) {
	as.mu.Lock()
	defer as.mu.Unlock()
	delete(as.pods, uid)
}

func (as *allocations) save(uid types.UID, al *allocation) {
	dir := as.dir(uid)
	b, err := json.Marshal(al)
	if err == nil {
		err = os.MkdirAll(dir, 0o750)
	}
	tmp := filepath.Join(dir, allocationFile+".tmp")
	if err == nil {
		err = os.WriteFile(tmp, b, 0o600)
	}
	if err == nil {
		err = os.Rename(tmp, filepath.Join(dir, allocationFile))
	}
	if err != nil {
		as.log.Warn("cannot save the pod's resource allocation; after a restart noded will use the pod's status instead", "uid", uid, "err", err)
	}
}

// of returns the pod with the resources that it was granted, and what there is
// to tell of those it was not. decided is false while nobody has looked at what
// it asks for.
func (as *allocations) of(pod *v1.Pod) (granted *v1.Pod, r status.Resize, decided bool) {
	as.mu.Lock()
	defer as.mu.Unlock()
	al := as.pods[pod.UID]
	if al == nil {
		return pod, r, true // it ends, or was not admitted
	}
	granted, r.Granted = pod, al.Generation
	for i, c := range pod.Spec.InitContainers {
		if have, ok := al.Granted[c.Name]; ok && !pods.SameResources(have, c.Resources) {
			granted = own(granted, pod)
			granted.Spec.InitContainers[i].Resources = *have.DeepCopy()
		}
	}
	for i, c := range pod.Spec.Containers {
		if have, ok := al.Granted[c.Name]; ok && !pods.SameResources(have, c.Resources) {
			granted = own(granted, pod)
			granted.Spec.Containers[i].Resources = *have.DeepCopy()
		}
	}
	if have := ofPod(al.Granted); !(pods.Observed{Resources: have}).SameForAll(pod) {
		granted = own(granted, pod)
		granted.Spec.Resources = have
	}
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		have, known := al.Volumes[v.Name]
		if size := pods.MemoryVolumeSize(v); known && size > 0 && size != have.Granted {
			granted = own(granted, pod)
			granted.Spec.Volumes[i].EmptyDir.SizeLimit = resource.NewQuantity(have.Granted, resource.BinarySI)
		}
	}
	if granted == pod {
		return pod, r, true
	}
	if al.refused == nil || al.refused.generation < pod.Generation {
		return granted, r, false
	}
	r.Refused, r.Reason, r.Message = al.refused.generation, al.refused.reason, al.refused.message
	return granted, r, true
}

// ofPod returns the resources of the pod as a whole; nil if it has none.
func ofPod(m map[string]v1.ResourceRequirements) *v1.ResourceRequirements {
	r, ok := m[""]
	if !ok {
		return nil
	}
	return r.DeepCopy()
}

// own returns a copy of pod unless p is one already.
func own(p, pod *v1.Pod) *v1.Pod {
	if p == pod {
		return pod.DeepCopy()
	}
	return p
}

// held fills in what the pod and each of its containers is held to. What nobody
// noted was made with what the pod has now.
func (as *allocations) held(pod *v1.Pod, seen *pods.Observed) {
	as.mu.Lock()
	defer as.mu.Unlock()
	al := as.pods[pod.UID]
	if al == nil {
		al = &allocation{Held: map[string]v1.ResourceRequirements{}} // it ends, or was not admitted
	}
	if _, ok := al.Held[""]; !ok && pod.Spec.Resources != nil {
		al.Held[""] = *pod.Spec.Resources
	}
	seen.Resources = ofPod(al.Held)
	if len(al.Volumes) > 0 {
		seen.VolumeSizes = make(map[string]int64, len(al.Volumes))
		for name, v := range al.Volumes {
			seen.VolumeSizes[name] = v.Held
		}
	}
	for i := range seen.Containers {
		c := &seen.Containers[i]
		if _, ok := al.Held[c.ID]; !ok {
			if spec := containerOf(pod, c.Name); spec != nil {
				al.Held[c.ID] = pods.Resources(pod, spec)
			}
		}
		c.Resources = al.Held[c.ID]
	}
}
