package stats

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	statsapi "k8s.io/kubelet/pkg/apis/stats/v1alpha1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/usage"
)

// runtimeInfo holds the data that only the runtime can provide.
type runtimeInfo struct {
	imageFS                    *FileSystem
	sandboxIDByPodUID          map[string]string                      // IDs by the UID of their pod
	writableLayerByContainerID map[string]*runtimeapi.FilesystemUsage // by the ID of their container
}

func (m *Meter) queryRuntime(ctx context.Context) (runtimeInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, runtimeTimeout)
	defer cancel()
	out := runtimeInfo{sandboxIDByPodUID: map[string]string{}, writableLayerByContainerID: map[string]*runtimeapi.FilesystemUsage{}}
	sandboxes, err := m.Runtime.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{State: &runtimeapi.PodSandboxStateValue{State: runtimeapi.PodSandboxState_SANDBOX_READY}})
	if err != nil {
		return out, fmt.Errorf("list the runtime's sandboxes: %w", err)
	}
	cri.NewestFirst(sandboxes)
	for _, b := range slices.Backward(sandboxes) {
		out.sandboxIDByPodUID[b.Labels[ktypes.KubernetesPodUIDLabel]] = b.Id
	}
	info, err := m.Runtime.ImageFsInfo(ctx)
	if err != nil {
		return out, fmt.Errorf("get the image file system from the runtime: %w", err)
	}
	if all := info.GetImageFilesystems(); len(all) > 0 {
		fs, err := hostFS(m.Root).fileSystem(all[0].GetFsId().GetMountpoint())
		if err != nil {
			return out, err
		}
		out.imageFS = fs.withUsage(all[0].GetUsedBytes().GetValue(), all[0].GetInodesUsed().GetValue())
	}
	containers, err := m.Runtime.ListContainerStats(ctx, nil)
	if err != nil {
		return out, fmt.Errorf("get container statistics from the runtime: %w", err)
	}
	for _, c := range containers {
		out.writableLayerByContainerID[c.GetAttributes().GetId()] = c.GetWritableLayer()
	}
	return out, nil
}

// addNetworkAndStorage adds the network and file system statistics, which cgroups do not provide.
func (m *Meter) addNetworkAndStorage(ctx context.Context, n *Node, pods []*v1.Pod) {
	h := hostFS(m.Root)
	info, runtimeErr := m.queryRuntime(ctx)
	state, err := h.fileSystem(m.StateDir)
	n.Links, n.State, n.Images, n.Lack = h.readNetworkInterfaces("self"), state, info.imageFS, errors.Join(runtimeErr, err)
	logs, err := h.fileSystem(m.LogsDir)
	if len(pods) > 0 { // the log directory is created with the first pod
		n.Lack = errors.Join(n.Lack, err)
	}
	for i, pod := range pods {
		p := &n.Pods[i]
		if id := info.sandboxIDByPodUID[p.Ref.UID]; id != "" {
			if g, err := m.readCgroup(m.Tree.Container(p.Path, id), p.Started, true); err == nil {
				p.Sandbox = &Container{ID: id, Image: m.SandboxImage, Group: g}
				if len(g.Processes) > 0 {
					p.Links = h.readNetworkInterfaces(strconv.Itoa(g.Processes[0]))
				}
			}
		}
		dir := cri.LogDir(m.LogsDir, cri.PodRef(pod))
		for j := range p.Containers {
			c := &p.Containers[j]
			c.Logs = logs.withUsage(diskUsage(ctx, filepath.Join(dir, c.Name)))
			if l := info.writableLayerByContainerID[c.ID]; l != nil {
				c.Layer = info.imageFS.withUsage(l.GetUsedBytes().GetValue(), l.GetInodesUsed().GetValue())
			}
		}
		p.Volumes = m.Volumes(pod)
		bytes, inodes := ephemeralUsage(pod, p)
		// Logs of exited containers count too.
		for _, path := range []string{dir, m.HostsFile(pod)} {
			b, i := diskUsage(ctx, path)
			bytes, inodes = bytes+b, inodes+i
		}
		p.Ephemeral = state.withUsage(bytes, inodes)
	}
	n.Machine.Disks = map[string]string{}
	for g := range n.allCgroups {
		for _, d := range g.Disks {
			if n.Machine.Disks[d.Device] == "" {
				n.Machine.Disks[d.Device] = h.devicePath(d.Device)
			}
		}
	}
}

// diskUsage returns the disk usage of a file or directory, or zero if it does not exist.
func diskUsage(ctx context.Context, path string) (bytes, inodes uint64) {
	t, _ := usage.Count(ctx, path, 0)
	return uint64(t.Bytes), uint64(t.Inodes)
}

// ephemeralUsage sums a pod's writable layers and its ephemeral volumes on the node's disk.
func ephemeralUsage(pod *v1.Pod, p *Pod) (bytes, inodes uint64) {
	for _, c := range p.Containers {
		if c.Layer != nil {
			bytes, inodes = bytes+c.Layer.Used, inodes+c.Layer.InodesUsed
		}
	}
	for _, v := range pod.Spec.Volumes {
		i := slices.IndexFunc(p.Volumes, func(s statsapi.VolumeStats) bool { return s.Name == v.Name })
		if i >= 0 && (v.ConfigMap != nil || v.EmptyDir != nil && v.EmptyDir.Medium == v1.StorageMediumDefault) {
			bytes, inodes = bytes+*p.Volumes[i].UsedBytes, inodes+*p.Volumes[i].InodesUsed
		}
	}
	return bytes, inodes
}
