package cgroups

import (
	"os"
	"path"
	"path/filepath"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Tree locates a host's cgroups for reading statistics. A cgroup is identified by its path relative to the mount point,
// which is the same in every hierarchy.
type Tree struct {
	Driver Driver
	// Unified is the cgroup v2 mount point. On a hybrid host it provides PSI but no controllers, and on a pure v1 host
	// it is "".
	Unified string
	V1      map[string]string // controller to mount point; nil on cgroup v2
}

// Tree returns the cgroup layout of this host.
func (m *Manager) Tree() Tree {
	if m.v2 {
		return Tree{Driver: m.driver, Unified: m.root}
	}
	return Tree{Driver: m.driver, Unified: m.v1[hybrid], V1: m.v1}
}

// Classes returns the paths of the kubepods, Burstable and BestEffort cgroups, in that order.
func (t Tree) Classes() []string {
	m := Manager{driver: t.Driver}
	return []string{m.place("/kubepods"), m.place("/kubepods/burstable"), m.place("/kubepods/besteffort")}
}

// Pod returns the path of a pod's cgroup.
func (t Tree) Pod(uid types.UID, qos v1.PodQOSClass) string {
	m := Manager{driver: t.Driver}
	return m.dir(uid, qos)
}

// Container returns the path of the cgroup that containerd creates for a container or sandbox under the pod's cgroup.
func (t Tree) Container(pod, id string) string {
	if t.Driver == Systemd {
		id = "cri-containerd-" + id + ".scope"
	}
	return path.Join(pod, id)
}

// Process returns the cgroup path of the process whose /proc directory is dir, or "" if it is unknown.
func (t Tree) Process(dir string) string {
	b, _ := os.ReadFile(filepath.Join(dir, "cgroup"))
	for l := range strings.Lines(string(b)) {
		f := strings.SplitN(strings.TrimSpace(l), ":", 3)
		if len(f) == 3 && (t.V1 == nil && f[1] == "" || t.V1 != nil && strings.Contains(f[1], "memory")) {
			return f[2]
		}
	}
	return ""
}
