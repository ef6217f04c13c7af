package cri

import (
	"cmp"
	"os"
	"slices"
	"strconv"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	resourcehelper "k8s.io/component-helpers/resource"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/kube/resourcesum"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	quotaPeriod = 100000 // microseconds, by default
	minQuota    = 1000   // microseconds, the kernel's least
	minShares   = 2
	maxShares   = 262144

	// OOM scores, Kubernetes' documented values.
	guaranteedOOM = -997
	bestEffortOOM = 1000

	systemCriticalPriority = 2 * 1000000000
	nodeCritical           = "system-node-critical" // a priority class
)

// QOS returns a pod's quality of service class from its resources.
func QOS(pod *v1.Pod) v1.PodQOSClass {
	if pod.Status.QOSClass != "" {
		return pod.Status.QOSClass // the API computed it at admission and does not let it change
	}
	if r := pod.Spec.Resources; r != nil && (len(r.Requests) > 0 || len(r.Limits) > 0) {
		return classOf([]v1.ResourceRequirements{*r})
	}
	var all []v1.ResourceRequirements
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for _, c := range list {
			all = append(all, c.Resources)
		}
	}
	return classOf(all)
}

func classOf(all []v1.ResourceRequirements) v1.PodQOSClass {
	any, guaranteed := false, true
	for _, r := range all {
		for _, name := range []v1.ResourceName{v1.ResourceCPU, v1.ResourceMemory} {
			req, hasReq := r.Requests[name]
			lim, hasLim := r.Limits[name]
			any = any || (hasReq && !req.IsZero()) || (hasLim && !lim.IsZero())
			if !hasLim || lim.IsZero() || (hasReq && req.Cmp(lim) != 0) {
				guaranteed = false
			}
		}
	}
	switch {
	case !any:
		return v1.PodQOSBestEffort
	case guaranteed:
		return v1.PodQOSGuaranteed
	default:
		return v1.PodQOSBurstable
	}
}

// Shares are the CPU shares of a request in thousandths of a CPU.
func Shares(milli int64) uint64 {
	return uint64(min(max(milli*1024/1000, minShares), maxShares))
}

func quota(milli, period int64) int64 {
	if milli == 0 {
		return 0
	}
	return max(milli*period/1000, minQuota)
}

// Host is what a container's share of it is reckoned against.
type Host struct {
	Memory    int64   // bytes
	HugePages []int64 // the sizes that the kernel has, in bytes
	V2        bool    // cgroup v2

	PodPIDs  int64   // most tasks of a pod; 0: any number
	Protect  bool    // memory that is requested is not taken back, on cgroup v2
	Throttle float64 // part of the way from a request of memory to the limit at which a container is slowed, on cgroup v2; 0: never

	LimitsSwap bool  // the kernel holds a cgroup to an amount of swap
	Swap       int64 // bytes of it that Burstable containers share; 0: nobody swaps

	SeccompDefault bool // containers without a profile have the runtime's

	NoCPUQuota  bool  // CPU limits are not enforced
	QuotaPeriod int64 // microseconds over which CPU limits are enforced; 0: 100 ms
}

func (h Host) period() int64 { return cmp.Or(h.QuotaPeriod, quotaPeriod) }

// ContainerResources is a container's share of the host.
func ContainerResources(pod *v1.Pod, c *v1.Container, h Host) *runtimeapi.LinuxContainerResources {
	out := &runtimeapi.LinuxContainerResources{OomScoreAdj: OOMScore(pod, c, h.Memory), HugepageLimits: hugePages(pod, c, h.HugePages)}
	unclaimed, limits := pods.Resources(pod, c).Limits, pods.EnforcedLimits(pod, c)
	cpuReq, ok := c.Resources.Requests[v1.ResourceCPU]
	if !ok {
		cpuReq = unclaimed[v1.ResourceCPU]
	}
	out.CpuShares = int64(Shares(cpuReq.MilliValue()))
	if lim, ok := limits[v1.ResourceCPU]; ok {
		out.CpuQuota, out.CpuPeriod = quota(lim.MilliValue(), h.period()), h.period()
		if h.NoCPUQuota {
			out.CpuQuota = -1 // With 0, a resized container would keep the quota that it started with.
		}
	}
	if m, ok := limits[v1.ResourceMemory]; ok {
		out.MemoryLimitInBytes = m.Value()
	}
	if h.V2 {
		// A container that lost one of its processes to the kernel would run on as a part of itself: it ends as a whole,
		// and is started again.
		out.Unified = map[string]string{"memory.oom.group": "1"}
		out.Unified["pids.max"] = "max" // the pod has the limit; systemd would give the container its DefaultTasksMax
		request, limit := c.Resources.Requests.Memory().Value(), out.MemoryLimitInBytes
		if request == unclaimed.Memory().Value() {
			limit = request // A claim does not cause throttling in a container that requests its whole limit.
		}
		h.memoryQoS(out.Unified, QOS(pod), request, limit)
		if h.LimitsSwap {
			out.Unified["memory.swap.max"] = strconv.FormatInt(h.swapLimit(pod, c), 10)
		}
	}
	return out
}

// memoryQoS sets the files that protect and slow a container, by the rules of KEP-2570.
func (h Host) memoryQoS(files map[string]string, qos v1.PodQOSClass, request, limit int64) {
	if least, low := h.protected(qos, request); least+low > 0 {
		files["memory.min"], files["memory.low"] = strconv.FormatInt(least, 10), strconv.FormatInt(low, 10)
	}
	if limit == 0 {
		limit = h.Memory
	}
	if high := (request + int64(h.Throttle*float64(limit-request))) &^ int64(os.Getpagesize()-1); h.Throttle > 0 && request < limit && high > request {
		files["memory.high"] = strconv.FormatInt(high, 10)
	}
}

// protected is memory.min and memory.low for a request.
func (h Host) protected(qos v1.PodQOSClass, request int64) (least, low int64) {
	switch {
	case !h.Protect || !h.V2:
		return 0, 0
	case qos == v1.PodQOSGuaranteed:
		return request, 0
	}
	return 0, request
}

// PodLimits are those of the function PodLimits, with what this host adds to them.
func (h Host) PodLimits(pod *v1.Pod) cgroups.Limits {
	l := podLimits(pod, h.period())
	if h.NoCPUQuota {
		l.CPUQuota = 0
	}
	l.Pids, l.SwapBytes = h.PodPIDs, h.podSwapLimit(pod)
	if h.Protect {
		requests := resourcesum.Requests(pod, pods.SumOptions())
		l.MemoryMin, l.MemoryLow = h.protected(QOS(pod), requests.Memory().Value())
	}
	return l
}

// hugePages limits each size of huge pages to what the container asks for, or the
// pod as a whole where the container does not: nothing, if neither does. The pages of
// the container's claims are added, unless the pod's limit applies, which covers them.
func hugePages(pod *v1.Pod, c *v1.Container, sizes []int64) []*runtimeapi.HugepageLimit {
	var out []*runtimeapi.HugepageLimit
	claimed := pods.ClaimedResources(pod, c.Name)
	for _, size := range sizes {
		name := v1.ResourceName(v1.ResourceHugePagesPrefix + resource.NewQuantity(size, resource.BinarySI).String())
		q, own := c.Resources.Limits[name]
		extra := claimed[name]
		limit := q.Value() + extra.Value()
		if !own && pod.Spec.Resources != nil {
			if whole, set := pod.Spec.Resources.Limits[name]; set {
				limit = whole.Value()
			}
		}
		out = append(out, &runtimeapi.HugepageLimit{PageSize: pageSize(size), Limit: uint64(limit)})
	}
	return out
}

// pageSize is a size as the kernel names files by it: 2MB, 1GB.
func pageSize(bytes int64) string {
	units := []string{"B", "KB", "MB", "GB", "TB"}
	i := 0
	for ; bytes >= 1024 && i < len(units)-1; i++ {
		bytes /= 1024
	}
	return strconv.FormatInt(bytes, 10) + units[i]
}

// OOMScore is the oom_score_adj of a container's processes: the more of what
// it uses it had asked for, the later it is killed. memory is the node's, in bytes.
// The rule is kubelet's (pkg/kubelet/qos).
func OOMScore(pod *v1.Pod, c *v1.Container, memory int64) int64 {
	if pod.Spec.PriorityClassName == nodeCritical && pod.Spec.Priority != nil && *pod.Spec.Priority >= systemCriticalPriority {
		return guaranteedOOM
	}
	switch QOS(pod) {
	case v1.PodQOSGuaranteed:
		return guaranteedOOM
	case v1.PodQOSBestEffort:
		return bestEffortOOM
	}
	if memory <= 0 {
		return bestEffortOOM - 1
	}
	req := memoryRequest(pod, c)
	if pods.Restartable(c) && len(pod.Spec.Containers) > 0 && isInit(pod, c.Name) {
		// A sidecar goes no sooner than the containers that need it.
		least := memoryRequest(pod, &pod.Spec.Containers[0])
		for i := range pod.Spec.Containers {
			least = min(least, memoryRequest(pod, &pod.Spec.Containers[i]))
		}
		req = max(req, least)
	}
	score := 1000 - 1000*(req+unassigned(pod))/memory
	return min(max(score, 1000+guaranteedOOM), bestEffortOOM-1)
}

// memoryRequest returns a container's request in bytes, with its share of its claims.
func memoryRequest(pod *v1.Pod, c *v1.Container) int64 {
	return c.Resources.Requests.Memory().Value() + pods.ClaimedMemoryShare(pod, c.Name)
}

func isInit(pod *v1.Pod, name string) bool {
	return slices.ContainsFunc(pod.Spec.InitContainers, func(c v1.Container) bool { return c.Name == name })
}

// unassigned is each container's part of the memory that the pod requests as a whole
// beyond what its containers do.
func unassigned(pod *v1.Pod) int64 {
	if !resourcehelper.IsPodLevelRequestsSet(pod) {
		return 0
	}
	own := resourcehelper.AggregateContainerRequests(pod, pods.SumOptions())
	rest := pod.Spec.Resources.Requests.Memory().Value() - own.Memory().Value()
	return max(rest, 0) / int64(len(pod.Spec.Containers)+len(pod.Spec.InitContainers))
}

// PodLimits are the limits of a pod's cgroup: the most that may run at a time, where
// every container has a limit, or the pod as a whole; and the requests as shares.
func PodLimits(pod *v1.Pod) cgroups.Limits { return podLimits(pod, quotaPeriod) }

func podLimits(pod *v1.Pod, period int64) cgroups.Limits {
	l := cgroups.Limits{CPUShares: minShares, CPUPeriod: uint64(period)}
	if QOS(pod) == v1.PodQOSBestEffort {
		return l
	}
	requests, limits := resourcesum.Requests(pod, pods.SumOptions()), resourcesum.Limits(pod, pods.SumOptions())
	l.CPUShares = Shares(requests.Cpu().MilliValue())
	if limited(pod, v1.ResourceCPU) {
		l.CPUQuota = quota(limits.Cpu().MilliValue(), period)
	}
	if limited(pod, v1.ResourceMemory) {
		l.MemoryBytes = limits.Memory().Value()
	}
	return l
}

// limited says whether no container of the pod may take all there is.
func limited(pod *v1.Pod, name v1.ResourceName) bool {
	has := func(l v1.ResourceList) bool { q := l[name]; return !q.IsZero() }
	if pod.Spec.Resources != nil && has(pod.Spec.Resources.Limits) {
		return true
	}
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			if !has(list[i].Resources.Limits) {
				return false
			}
		}
	}
	return true
}
