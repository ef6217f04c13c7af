package nodeagent

import (
	"log/slog"
	"maps"
	"slices"
	"sync"

	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/nodeagent/static"
)

// staticSource reads the static pod directory and passes its pods to podSources.
type staticSource struct {
	dir     static.Dir // used only by the sync loop's goroutine
	sources *podSources
	events  *eventRecorder
	log     *slog.Logger

	mu                      sync.Mutex
	invalidManifestMessages []string // one message per invalid manifest
}

// sync scans the directory and applies its manifests. At startup, checkpointed has the pods that a previous noded ran.
func (s *staticSource) sync(checkpointed []*v1.Pod) {
	manifests, changed := s.dir.Scan()
	if changed {
		s.reportInvalid(manifests)
	}
	s.sources.syncStaticPods(manifests, checkpointed)
}

func (s *staticSource) reportInvalid(manifests static.Manifests) {
	var invalid []string
	for _, name := range slices.Sorted(maps.Keys(manifests.Broken)) {
		invalid = append(invalid, "invalid static pod manifest; running pods are left unchanged: "+manifests.Broken[name].Error())
	}
	s.mu.Lock()
	previous := s.invalidManifestMessages
	s.invalidManifestMessages = invalid
	s.mu.Unlock()
	for _, problem := range invalid {
		if !slices.Contains(previous, problem) {
			s.log.Error("cannot load a static pod manifest", "err", problem)
			s.events.node(v1.EventTypeWarning, "InvalidStaticPod", problem)
		}
	}
}

// manifestErrors describes the invalid manifests. The caller must not modify the result.
func (s *staticSource) manifestErrors() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.invalidManifestMessages
}
