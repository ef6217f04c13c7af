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

// held is what the runtime says that it holds.
type held struct {
	images    *FileSystem
	sandboxes map[string]string                      // IDs by the UID of their pod
	layers    map[string]*runtimeapi.FilesystemUsage // by the ID of their container
}

func (m *Meter) held(ctx context.Context) (held, error) {
	ctx, cancel := context.WithTimeout(ctx, runtimeWait)
	defer cancel()
	out := held{sandboxes: map[string]string{}, layers: map[string]*runtimeapi.FilesystemUsage{}}
	boxes, err := m.Runtime.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{State: &runtimeapi.PodSandboxStateValue{State: runtimeapi.PodSandboxState_SANDBOX_READY}})
	if err != nil {
		return out, fmt.Errorf("list the runtime's sandboxes: %w", err)
	}
	cri.NewestFirst(boxes)
	for _, b := range slices.Backward(boxes) {
		out.sandboxes[b.Labels[ktypes.KubernetesPodUIDLabel]] = b.Id
	}
	info, err := m.Runtime.ImageFsInfo(ctx)
	if err != nil {
		return out, fmt.Errorf("ask the runtime for the file system of images: %w", err)
	}
	if all := info.GetImageFilesystems(); len(all) > 0 {
		fs, err := host(m.Root).fileSystem(all[0].GetFsId().GetMountpoint())
		if err != nil {
			return out, err
		}
		out.images = fs.with(all[0].GetUsedBytes().GetValue(), all[0].GetInodesUsed().GetValue())
	}
	containers, err := m.Runtime.ListContainerStats(ctx, nil)
	if err != nil {
		return out, fmt.Errorf("ask the runtime what containers wrote: %w", err)
	}
	for _, c := range containers {
		out.layers[c.GetAttributes().GetId()] = c.GetWritableLayer()
	}
	return out, nil
}

// complete adds what is in no cgroup: networks and file systems.
func (m *Meter) complete(ctx context.Context, n *Node, pods []*v1.Pod) {
	h := host(m.Root)
	has, lack := m.held(ctx)
	state, err := h.fileSystem(m.StateDir)
	n.Links, n.State, n.Images, n.Lack = h.links("self"), state, has.images, errors.Join(lack, err)
	logs, err := h.fileSystem(m.LogsDir)
	if len(pods) > 0 { // the first of them makes it
		n.Lack = errors.Join(n.Lack, err)
	}
	for i, pod := range pods {
		p := &n.Pods[i]
		if id := has.sandboxes[p.Ref.UID]; id != "" {
			if g, err := m.group(m.Tree.Container(p.Path, id), p.Started, true); err == nil {
				p.Sandbox = &Container{ID: id, Image: m.SandboxImage, Group: g}
				if len(g.Processes) > 0 {
					p.Links = h.links(strconv.Itoa(g.Processes[0]))
				}
			}
		}
		dir := cri.LogDir(m.LogsDir, cri.PodRef(pod))
		for j := range p.Containers {
			c := &p.Containers[j]
			c.Logs = logs.with(count(ctx, filepath.Join(dir, c.Name)))
			if l := has.layers[c.ID]; l != nil {
				c.Layer = has.images.with(l.GetUsedBytes().GetValue(), l.GetInodesUsed().GetValue())
			}
		}
		p.Volumes = m.Volumes(pod)
		bytes, inodes := ephemeral(pod, p)
		// Logs of containers that have ended count too.
		for _, path := range []string{dir, m.HostsFile(pod)} {
			b, i := count(ctx, path)
			bytes, inodes = bytes+b, inodes+i
		}
		p.Ephemeral = state.with(bytes, inodes)
	}
	n.Machine.Disks = map[string]string{}
	for g := range n.groups {
		for _, d := range g.Disks {
			if n.Machine.Disks[d.Device] == "" {
				n.Machine.Disks[d.Device] = h.device(d.Device)
			}
		}
	}
}

// count is what a file or directory takes; nothing where it is not there.
func count(ctx context.Context, path string) (bytes, inodes uint64) {
	t, _ := usage.Count(ctx, path, 0)
	return uint64(t.Bytes), uint64(t.Inodes)
}

// ephemeral is what a pod's containers wrote, and what it has in volumes that lie on the node's disk and end with it.
func ephemeral(pod *v1.Pod, p *Pod) (bytes, inodes uint64) {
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
