package cgroups

import (
	"path/filepath"

	"github.com/opencontainers/cgroups/fscommon"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// Tasks returns how many processes and threads a pod has.
func (m *Manager) Tasks(uid types.UID, qos v1.PodQOSClass) (int64, error) {
	return m.countTasks(m.dir(uid, qos))
}

// AllTasks returns the number of processes and threads in all pods.
func (m *Manager) AllTasks() (int64, error) { return m.countTasks(m.place("/kubepods")) }

// AllWorkingSet returns the total memory working set of all pods in bytes.
func (m *Manager) AllWorkingSet() (int64, error) { return m.workingSet(m.place("/kubepods")) }

func (m *Manager) countTasks(dir string) (int64, error) {
	root := m.root
	if !m.v2 {
		root = m.v1["pids"]
	}
	return fscommon.GetCgroupParamInt(filepath.Join(root, dir), "pids.current")
}
