package evictor

import (
	"context"
	"path/filepath"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/usage"
)

// managedFilePaths returns the pod's hosts file and the directory of its termination messages. Containers can write to
// these files, although they are in no volume and no writable layer (CVE-2020-8557).
func (m *Manager) managedFilePaths(pod *v1.Pod) []string {
	dir := m.cfg.PodDir(pod.UID)
	return []string{filepath.Join(dir, "etc-hosts"), filepath.Join(dir, "containers")}
}

// managedFileBytes returns the disk usage of managedFilePaths. A path that does not exist yet counts as empty.
func (m *Manager) managedFileBytes(ctx context.Context, pod *v1.Pod) (bytes int64) {
	for _, path := range m.managedFilePaths(pod) {
		if tree, err := usage.Count(ctx, path, 0); err == nil {
			bytes += tree.Bytes
		}
	}
	return bytes
}
