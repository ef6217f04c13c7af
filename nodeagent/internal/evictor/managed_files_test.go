package evictor

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"testing"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/types"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

// singlePodNode has one pod, whose writable layers are empty.
type singlePodNode struct {
	Pods
	pod     *v1.Pod
	evicted bool
}

func (n *singlePodNode) Active() []*v1.Pod        { return []*v1.Pod{n.pod} }
func (n *singlePodNode) Evictable() []*v1.Pod     { return n.Active() }
func (n *singlePodNode) Evict(*v1.Pod, pods.Stop) { n.evicted = true }

func (*singlePodNode) ListContainerStats(context.Context, *runtimeapi.ContainerStatsFilter) ([]*runtimeapi.ContainerStats, error) {
	return nil, nil
}

func TestEviction_CountsHostsFileAndTerminationMessages(t *testing.T) {
	limits := v1.ResourceRequirements{Limits: v1.ResourceList{v1.ResourceEphemeralStorage: resource.MustParse("1Mi")}}
	for _, file := range []string{"etc-hosts", "containers/app/message"} {
		for size, wantEviction := range map[int64]bool{16 << 10: false, 2 << 20: true} {
			dir, data := t.TempDir(), make([]byte, size)
			path := filepath.Join(dir, file)
			_, err := rand.Read(data) // The file system must not be able to compress the file.
			if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, data, 0o600)); err != nil {
				t.Fatal(err)
			}
			n := &singlePodNode{pod: &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{{Name: "app", Resources: limits}}}}}
			m := New(Config{Pods: n, Runtime: n, PodLogsDir: t.TempDir(), PodDir: func(types.UID) string { return dir }})

			m.EnforceStorageLimits(t.Context())
			if n.evicted != wantEviction {
				t.Errorf("%d bytes in %s: got eviction %v, want %v", size, file, n.evicted, wantEviction)
			}
			if got := m.podDiskUsage(t.Context(), node.Shortage{Reading: node.Reading{Dir: dir}})[0].Amount; got < size {
				t.Errorf("%s: got a usage of %d bytes under disk pressure, want at least %d", file, got, size)
			}
		}
	}
}

func TestEviction_TerminationMessagesOfRestartsDoNotAddUp(t *testing.T) {
	dir, message := t.TempDir(), make([]byte, 4096)
	for range 32 {
		path := filepath.Join(dir, "containers/app", rand.Text())
		_, err := rand.Read(message)
		if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, message, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	limits := v1.ResourceRequirements{Limits: v1.ResourceList{v1.ResourceEphemeralStorage: resource.MustParse("100Ki")}}
	n := &singlePodNode{pod: &v1.Pod{Spec: v1.PodSpec{Containers: []v1.Container{{Name: "app", Resources: limits}}}}}
	New(Config{Pods: n, Runtime: n, PodLogsDir: t.TempDir(), PodDir: func(types.UID) string { return dir }}).EnforceStorageLimits(t.Context())
	if n.evicted {
		t.Error("got an eviction, want the pod to keep running")
	}
}
