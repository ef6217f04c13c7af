package cgroups

import (
	"os"
	"path"
	"path/filepath"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Tree is where a host has its cgroups, for who reads them. A cgroup is named by its path below the mount point of a
// hierarchy, which is the same in all of them.
type Tree struct {
	Driver Driver
	// Unified is the mount point of the v2 tree. Beside v1 it has no controllers, but counts pressure; it may be empty then.
	Unified string
	V1      map[string]string // controller to mount point; nil on cgroup v2
}

// Tree returns where this host has its cgroups.
func (m *Manager) Tree() Tree {
	if m.v2 {
		return Tree{Driver: m.driver, Unified: m.root}
	}
	return Tree{Driver: m.driver, Unified: m.v1[hybrid], V1: m.v1}
}

// Classes names the cgroup of all pods, and then those of the classes below it.
func (t Tree) Classes() []string {
	m := Manager{driver: t.Driver}
	return []string{m.place("/kubepods"), m.place("/kubepods/burstable"), m.place("/kubepods/besteffort")}
}

// Pod names the cgroup of a pod.
func (t Tree) Pod(uid types.UID, qos v1.PodQOSClass) string {
	m := Manager{driver: t.Driver}
	return m.dir(uid, qos)
}

// Container names the cgroup that containerd makes for a container or sandbox in that of its pod.
func (t Tree) Container(pod, id string) string {
	if t.Driver == Systemd {
		id = "cri-containerd-" + id + ".scope"
	}
	return path.Join(pod, id)
}

// Process names the cgroup of the process that has this directory in /proc; nothing where it is not known.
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
