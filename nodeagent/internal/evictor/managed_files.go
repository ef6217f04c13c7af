package evictor

import (
	"context"
	"os"
	"path/filepath"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/usage"
)

// These names are in a pod's directory.
const (
	hostsFile   = "etc-hosts"
	messagesDir = "containers"
)

// managedFilePaths returns the pod's hosts file and the directory of its termination messages. Containers can write to
// these files, although they are in no volume and no writable layer (CVE-2020-8557).
func (m *Manager) managedFilePaths(pod *v1.Pod) []string {
	dir := m.cfg.PodDir(pod.UID)
	return []string{filepath.Join(dir, hostsFile), filepath.Join(dir, messagesDir)}
}

// managedFileBytes returns the disk usage that counts towards the pod's limit: its hosts file and the largest termination
// message of each container. Every restart leaves another message file, so their sum would evict a pod for restarting.
// A path that does not exist yet counts as empty.
func (m *Manager) managedFileBytes(ctx context.Context, pod *v1.Pod) int64 {
	size := func(path ...string) int64 {
		tree, _ := usage.Count(ctx, filepath.Join(path...), 0)
		return tree.Bytes
	}
	podDir := m.cfg.PodDir(pod.UID)
	total := size(podDir, hostsFile)
	containers, _ := os.ReadDir(filepath.Join(podDir, messagesDir))
	for _, container := range containers {
		dir := filepath.Join(podDir, messagesDir, container.Name())
		messages, _ := os.ReadDir(dir)
		var largest int64
		for _, message := range messages {
			largest = max(largest, size(dir, message.Name()))
		}
		total += largest
	}
	return total
}
