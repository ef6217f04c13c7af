package cri

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// WantsUserNamespace reports whether the pod sets hostUsers to false.
func WantsUserNamespace(pod *v1.Pod) bool { return pod.Spec.HostUsers != nil && !*pod.Spec.HostUsers }

func userNamespace(r userns.Range) *runtimeapi.UserNamespace {
	if r == (userns.Range{}) {
		return nil
	}
	ids := []*runtimeapi.IDMapping{{HostId: uint32(r.First), Length: uint32(r.Count)}}
	return &runtimeapi.UserNamespace{Mode: runtimeapi.NamespaceMode_POD, Uids: ids, Gids: ids}
}

// SetSandboxUserNamespace configures the sandbox to run in a user namespace with the ID range r, and returns cfg.
func SetSandboxUserNamespace(r userns.Range, cfg *runtimeapi.PodSandboxConfig) *runtimeapi.PodSandboxConfig {
	cfg.Linux.SecurityContext.NamespaceOptions.UsernsOptions = userNamespace(r)
	return cfg
}

// SetContainerUserNamespace configures a container to run in its sandbox's user namespace with ID-mapped mounts. Image
// volumes are already mapped.
func SetContainerUserNamespace(r userns.Range, pod *v1.Pod, c *v1.Container, cfg *runtimeapi.ContainerConfig) {
	ns := userNamespace(r)
	if ns == nil {
		return
	}
	cfg.Linux.SecurityContext.NamespaceOptions.UsernsOptions = ns
	images := map[string]bool{}
	for _, vm := range c.VolumeMounts {
		images[path.Join("/", vm.MountPath)] = slices.ContainsFunc(pod.Spec.Volumes, func(v v1.Volume) bool { return v.Name == vm.Name && v.Image != nil })
	}
	for _, m := range cfg.Mounts {
		if !images[path.Clean(m.ContainerPath)] {
			m.UidMappings, m.GidMappings = ns.Uids, ns.Gids
		}
	}
}

// ExplainIDMapError adds advice to runc's error about an unsupported ID-mapped mount. It returns other errors
// unchanged.
func ExplainIDMapError(err error) error {
	if err == nil || !strings.Contains(err.Error(), "MOUNT_ATTR_IDMAP") {
		return err
	}
	return fmt.Errorf("%w: with `hostUsers: false` noded's stateDir and each volume must be on a file system that maps IDs, "+
		"such as ext4, xfs, btrfs and, from Linux 6.3 on, the tmpfs of secrets and tokens; NFS does not", err)
}

// containerUser returns the initial user of the container's first process, or nil if the runtime does not report it
// (containerd before 2.0).
func containerUser(st *runtimeapi.ContainerStatus) *v1.ContainerUser {
	u := st.GetUser().GetLinux()
	// An image can have group IDs that the API considers invalid, which would make it reject the whole pod status.
	if u == nil || slices.Max(append([]int64{u.Gid}, u.SupplementalGroups...)) > math.MaxInt32 {
		return nil
	}
	return &v1.ContainerUser{Linux: &v1.LinuxContainerUser{UID: u.Uid, GID: u.Gid, SupplementalGroups: u.SupplementalGroups}}
}
