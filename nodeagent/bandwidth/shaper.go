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

// Config is what New needs.
type Config struct {
	Link  func(types.UID) netlink.Link // the host's end of a pod's link; nil without one
	Other func() string                // who else makes the pods' network; "": nobody
	Warn  func(*v1.Pod, string)        // is told once why a pod runs without what it asks for
}

// Shaper is the part of pods that limits their traffic. It keeps none from running.
type Shaper struct {
	cfg Config

	mu   sync.Mutex
	pods map[types.UID]*shaped // those that have asked for limits
}

type shaped struct {
	sync.Mutex        // a refresh runs beside the starts of containers
	said       string // what it was last warned of
}

var _ interface {
	parts.Part
	parts.Doorkeeper
	parts.Refresher
} = (*Shaper)(nil)

// New takes over what an earlier process has made.
func New(cfg Config) (*Shaper, error) {
	links, err := listLinks()
	if err != nil {
		return nil, err
	}
	s := &Shaper{cfg: cfg, pods: map[types.UID]*shaped{}}
	for _, l := range links {
		if uid, ok := strings.CutPrefix(l.Attrs().Alias, aliasPrefix); ok {
			s.pods[types.UID(uid)] = &shaped{}
		}
	}
	return s, nil
}

// Admit implements parts.Doorkeeper: limits hold before the first container.
func (s *Shaper) Admit(_ context.Context, pod *v1.Pod, _ []string) error {
	s.keep(pod, true)
	return nil
}

// Refreshable implements parts.Refresher.
func (s *Shaper) Refreshable(pod *v1.Pod) bool {
	want, err := limitsOf(pod)
	s.mu.Lock()
	defer s.mu.Unlock()
	return want != limits{} || err != nil || s.pods[pod.UID] != nil
}

// Refresh implements parts.Refresher: annotations change while a pod runs.
func (s *Shaper) Refresh(_ context.Context, pod *v1.Pod) error {
	s.keep(pod, false)
	return nil
}

// keep has the kernel hold the pod's limits, or says why not. sandbox: the pod is known to have one.
func (s *Shaper) keep(pod *v1.Pod, sandbox bool) {
	if !s.Refreshable(pod) {
		return
	}
	s.mu.Lock()
	p := cmp.Or(s.pods[pod.UID], &shaped{})
	s.pods[pod.UID] = p
	s.mu.Unlock()
	p.Lock()
	defer p.Unlock()
	switch err := s.apply(pod, sandbox); {
	case err == nil:
		p.said = ""
	case err.Error() != p.said:
		p.said = err.Error()
		s.cfg.Warn(pod, p.said)
	}
}

func (s *Shaper) apply(pod *v1.Pod, sandbox bool) error {
	want, err := limitsOf(pod)
	if other := s.cfg.Other(); other != "" {
		if want == (limits{}) {
			return nil
		}
		return fmt.Errorf("that is left to the network of %s, which may not do it", other)
	}
	link := s.cfg.Link(pod.UID)
	switch {
	case link == nil && sandbox:
		return errors.New("no CNI result of the runtime names its link: delete the pod to have it made anew")
	case link == nil:
		return nil
	case err != nil:
		return fmt.Errorf("%w; until then its limits stay as they were", err)
	}
	return shape(link, pod.UID, want)
}

// Prepare implements parts.Part: there is no link yet.
func (*Shaper) Prepare(context.Context, *v1.Pod) error { return nil }

// Container implements parts.Part: containers get nothing.
func (*Shaper) Container(context.Context, *v1.Pod, *v1.Container, func(string) (string, bool)) (parts.Gets, error) {
	return parts.Gets{}, nil
}

// Release implements parts.Part. The pod's own link goes with its sandbox.
func (s *Shaper) Release(_ context.Context, pod types.UID) error {
	if err := removeDetour(detourName(pod)); err != nil {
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
