package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/internal/host/cpus"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
)

const (
	maxImages     = 50 // in the status, the largest
	maxImageNames = 5  // of each
)

// measure reads what the host has.
func measure(rootDir string, maxPods int) (v1.ResourceList, error) {
	mem, err := meminfo("MemTotal")
	if err != nil {
		return nil, err
	}
	var st unix.Statfs_t
	if err := unix.Statfs(rootDir, &st); err != nil {
		return nil, fmt.Errorf("file system of %s: %w", rootDir, err)
	}
	out := v1.ResourceList{
		v1.ResourceCPU:              *resource.NewQuantity(int64(cpus.Online()), resource.DecimalSI),
		v1.ResourceMemory:           *resource.NewQuantity(mem, resource.BinarySI),
		v1.ResourcePods:             *resource.NewQuantity(int64(maxPods), resource.DecimalSI),
		v1.ResourceEphemeralStorage: *resource.NewQuantity(int64(st.Blocks)*st.Bsize, resource.BinarySI),
	}
	for _, size := range cgroups.HugePages() {
		n, _ := strconv.ParseInt(line(fmt.Sprintf("/sys/kernel/mm/hugepages/hugepages-%dkB/nr_hugepages", size>>10)), 10, 64)
		out[v1.ResourceName(v1.ResourceHugePagesPrefix+resource.NewQuantity(size, resource.BinarySI).String())] = *resource.NewQuantity(n*size, resource.BinarySI)
	}
	return out, nil
}

// meminfo returns a field of /proc/meminfo in bytes.
func meminfo(field string) (int64, error) {
	b, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		return 0, err
	}
	for _, l := range strings.Split(string(b), "\n") {
		if rest, ok := strings.CutPrefix(l, field+":"); ok {
			n, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			return n << 10, err
		}
	}
	return 0, fmt.Errorf("/proc/meminfo has no %s", field)
}

// status fills in n's status from the host.
func (m *Manager) status(ctx context.Context, n *v1.Node) {
	s := &n.Status
	capacity, allocatable := m.capacity.DeepCopy(), m.advertisedAllocatable()
	for name, q := range s.Capacity {
		if strings.Contains(string(name), "/") { // an extended resource, which someone else put there
			capacity[name] = q
			allocatable[name] = q
		}
	}
	s.Capacity, s.Allocatable = capacity, allocatable
	m.setDeviceResources(n)
	s.DaemonEndpoints.KubeletEndpoint.Port = m.cfg.DaemonPort
	s.Addresses = nil
	for _, ip := range m.cfg.IPs() {
		s.Addresses = append(s.Addresses, v1.NodeAddress{Type: v1.NodeInternalIP, Address: ip.String()})
	}
	s.Addresses = append(s.Addresses, v1.NodeAddress{Type: v1.NodeHostName, Address: hostname(m.cfg.Name)})
	s.DeclaredFeatures = DeclaredFeatures()
	if in, err := m.volumesInUse(); err == nil {
		s.VolumesInUse = in
	} else {
		m.cfg.Log.Warn("cannot list the volumes in use; the node status keeps the previous list", "err", err)
	}
	booted := s.NodeInfo.BootID != line("/proc/sys/kernel/random/boot_id") // since it was last told
	m.info(s)
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	checkStart := time.Now()
	st, err := m.cfg.Runtime.Status(ctx, false)
	var sandboxErr error
	if err == nil { // else there is nothing to learn from it, and what was told of it stays
		setRuntimeFeatures(st, s)
		m.runtime(ctx, s)
		if m.cfg.Sandboxes != nil {
			sandboxErr = m.cfg.Sandboxes()
		}
	}
	checkErr := m.checkReady(st, err)
	// NotReady would take healthy pods out of their Services and evict them, and all nodes may have the same fault.
	if sandboxErr != nil && !m.mayHaveRunningPods(ctx) {
		checkErr = errors.Join(checkErr, sandboxErr)
	}
	m.conditions(s, m.readyConditionError(condition(s, v1.NodeReady), booted, checkStart, checkErr))
	m.qualifyReady(condition(s, v1.NodeReady), sandboxErr)
}

func hostname(fallback string) string {
	if h, err := os.Hostname(); err == nil && h != "" {
		return strings.ToLower(h)
	}
	return fallback
}

func (m *Manager) info(s *v1.NodeStatus) {
	var u unix.Utsname
	_ = unix.Uname(&u) // cannot fail on a valid pointer
	old := s.NodeInfo.ContainerRuntimeVersion
	var swap *v1.NodeSwapStatus
	if n := Swap(); n > 0 {
		swap = &v1.NodeSwapStatus{Capacity: &n}
	}
	s.NodeInfo = v1.NodeSystemInfo{
		MachineID:               line("/etc/machine-id"),
		SystemUUID:              line("/sys/class/dmi/id/product_uuid"),
		BootID:                  line("/proc/sys/kernel/random/boot_id"),
		KernelVersion:           unix.ByteSliceToString(u.Release[:]),
		OSImage:                 osImage(),
		KubeletVersion:          Version,
		OperatingSystem:         runtime.GOOS,
		Architecture:            runtime.GOARCH,
		ContainerRuntimeVersion: old,
		Swap:                    swap,
	}
	if s.NodeInfo.SystemUUID == "" {
		s.NodeInfo.SystemUUID = s.NodeInfo.MachineID
	}
}

func line(path string) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	return strings.TrimSpace(string(b))
}

func osImage() string {
	for _, l := range strings.Split(line("/etc/os-release"), "\n") {
		if v, ok := strings.CutPrefix(l, "PRETTY_NAME="); ok {
			return strings.Trim(v, `"`)
		}
	}
	return "Linux"
}

// runtime asks the runtime for its version, images and their file systems.
func (m *Manager) runtime(ctx context.Context, s *v1.NodeStatus) {
	if v, err := m.cfg.Runtime.Version(ctx, ""); err == nil {
		s.NodeInfo.ContainerRuntimeVersion = v.RuntimeName + "://" + v.RuntimeVersion
	}
	if info, err := m.cfg.Runtime.ImageFsInfo(ctx); err == nil {
		var dirs []string
		for _, f := range info.GetImageFilesystems() {
			dirs = append(dirs, f.GetFsId().GetMountpoint())
		}
		m.mu.Lock()
		m.imageDirs = dirs
		m.mu.Unlock()
	}
	list, err := m.cfg.Runtime.ListImages(ctx, nil)
	if err != nil {
		return // what was told stays
	}
	slices.SortFunc(list, func(a, b *runtimeapi.Image) int {
		return cmp.Or(cmp.Compare(b.Size, a.Size), cmp.Compare(a.Id, b.Id))
	})
	s.Images = nil
	for _, im := range list[:min(len(list), maxImages)] {
		names := append(append([]string{}, im.RepoDigests...), im.RepoTags...)
		s.Images = append(s.Images, v1.ContainerImage{Names: names[:min(len(names), maxImageNames)], SizeBytes: int64(im.Size)})
	}
}

// conditions tells what runs short, and whether pods can run here: unready says why not.
func (m *Manager) conditions(s *v1.NodeStatus, unready error) {
	now := metav1.NewTime(time.Now().Truncate(time.Second))
	set := func(t v1.NodeConditionType, on bool, reason, msg string) {
		c := v1.NodeCondition{Type: t, Status: v1.ConditionFalse, Reason: reason, Message: msg, LastHeartbeatTime: now, LastTransitionTime: now}
		if on {
			c.Status = v1.ConditionTrue
		}
		if old := condition(s, t); old == nil {
			s.Conditions = append(s.Conditions, c)
		} else {
			if old.Status == c.Status {
				c.LastTransitionTime = old.LastTransitionTime
			}
			*old = c
		}
	}
	for _, p := range pressureConditions {
		if why := m.pressureMessage(p.condType, condition(s, p.condType)); why != "" {
			set(p.condType, true, p.trueReason, why)
		} else {
			set(p.condType, false, p.falseReason, p.falseMessage)
		}
	}
	if unready != nil {
		set(v1.NodeReady, false, "KubeletNotReady", unready.Error())
	} else {
		set(v1.NodeReady, true, "KubeletReady", "noded is posting ready status")
	}
}

func condition(s *v1.NodeStatus, t v1.NodeConditionType) *v1.NodeCondition {
	for i := range s.Conditions {
		if s.Conditions[i].Type == t {
			return &s.Conditions[i]
		}
	}
	return nil
}
