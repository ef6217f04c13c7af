package bandwidth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/vishvananda/netlink"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// Config configures a Shaper.
type Config struct {
	Link  func(types.UID) netlink.Link // returns the host end of a pod's veth pair, or nil
	Other func() string                // returns the third-party CNI in use, or ""
	Warn  func(*v1.Pod, string)        // called once with the reason why a pod's limits are not applied
}

// Shaper is the pod lifecycle hook that applies bandwidth limits. A failure never prevents a pod from running.
type Shaper struct {
	cfg Config

	mu   sync.Mutex
	pods map[types.UID]*podState // pods that have requested limits
}

type podState struct {
	sync.Mutex         // Refresh runs concurrently with container starts
	lastWarning string // suppresses repeated warnings
}

var _ interface {
	parts.Part
	parts.StartGate
	parts.Refresher
} = (*Shaper)(nil)

// New returns a Shaper that adopts the links shaped by a previous process.
func New(cfg Config) (*Shaper, error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}
	s := &Shaper{cfg: cfg, pods: map[types.UID]*podState{}}
	for _, l := range links {
		if uid, ok := strings.CutPrefix(l.Attrs().Alias, linkAliasPrefix); ok {
			s.pods[types.UID(uid)] = &podState{}
		}
	}
	return s, nil
}

// Admit applies the pod's limits before its first container starts.
func (s *Shaper) Admit(_ context.Context, pod *v1.Pod, _ []string) error {
	s.syncPod(pod, true)
	return nil
}

// Refreshable implements parts.Refresher.
func (s *Shaper) Refreshable(pod *v1.Pod) bool {
	want, err := parsePodLimits(pod)
	s.mu.Lock()
	defer s.mu.Unlock()
	return want != bandwidthLimits{} || err != nil || s.pods[pod.UID] != nil
}

// Refresh implements parts.Refresher: annotations change while a pod runs.
func (s *Shaper) Refresh(_ context.Context, pod *v1.Pod) error {
	s.syncPod(pod, false)
	return nil
}

// syncPod applies the pod's limits and warns on failure. hasSandbox is true if the pod is known to have a sandbox.
func (s *Shaper) syncPod(pod *v1.Pod, hasSandbox bool) {
	if !s.Refreshable(pod) {
		return
	}
	s.mu.Lock()
	p := cmp.Or(s.pods[pod.UID], &podState{})
	s.pods[pod.UID] = p
	s.mu.Unlock()
	p.Lock()
	defer p.Unlock()
	switch err := s.applyPodLimits(pod, hasSandbox); {
	case err == nil:
		p.lastWarning = ""
	case err.Error() != p.lastWarning:
		p.lastWarning = err.Error()
		s.cfg.Warn(pod, p.lastWarning)
	}
}

func (s *Shaper) applyPodLimits(pod *v1.Pod, hasSandbox bool) error {
	want, err := parsePodLimits(pod)
	if other := s.cfg.Other(); other != "" {
		if want == (bandwidthLimits{}) {
			return nil
		}
		return fmt.Errorf("bandwidth limits are left to the third-party CNI (%s), which may not enforce them", other)
	}
	link := s.cfg.Link(pod.UID)
	switch {
	case link == nil && hasSandbox:
		return errors.New("the pod's interface is not in the runtime's CNI results: delete the pod so that it is recreated")
	case link == nil:
		return nil
	case err != nil:
		return fmt.Errorf("%w; until then the previous limits apply", err)
	}
	return applyLimitsToLink(link, pod.UID, want)
}

// Prepare implements parts.Part. It does nothing, because the pod has no interface yet.
func (*Shaper) Prepare(context.Context, *v1.Pod) error { return nil }

// Container implements parts.Part. Containers need no changes.
func (*Shaper) Container(context.Context, *v1.Pod, *v1.Container, func(string) (string, bool)) (parts.ContainerEdits, error) {
	return parts.ContainerEdits{}, nil
}

// Release implements parts.Part. It removes the ifb device; the veth pair is deleted with the sandbox.
func (s *Shaper) Release(_ context.Context, pod types.UID) error {
	if err := removeIFB(ifbName(pod)); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pods, pod)
	return nil
}

// Pods implements parts.Part.
func (s *Shaper) Pods() []types.UID {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.pods))
}
