package pods

import (
	"cmp"
	"slices"
	"time"
)

// stop moves a pod that shall end one step on: main containers, sidecars in
// reverse order, sandboxes, volumes and cgroup, the API object, what is left
// in the runtime.
func (m *machine) stop() Action {
	in := m.in
	since, grace := cmp.Or(in.Ending, in.Now), m.podGrace()
	if in.Pod == nil {
		grace = m.madeFor()
	}
	if in.Stop != nil {
		since, grace = in.Stop.Since, max(in.Stop.Grace, minGrace)
	}
	if a, ok := m.inOrder(since, grace, false); ok {
		return a
	}
	if len(in.Starting) > 0 || len(in.Pulling) > 0 {
		// What is being started appears as a container, or fails.
		return m.waitAction()
	}
	for _, s := range in.Sandboxes {
		if s.Ready || !in.StoppedBoxes[s.ID] {
			return Action{Kind: StopSandbox, SandboxID: s.ID}
		}
	}
	if !in.Cleaned {
		if in.Now.Before(in.PrepareAfter) {
			m.wait(in.PrepareAfter)
			return m.waitAction()
		}
		return Action{Kind: Cleanup}
	}
	if !in.Gone && in.Pod != nil {
		if in.Pod.DeletionTimestamp == nil {
			return m.ended()
		}
		if in.Now.Before(in.DeleteAfter) {
			m.wait(in.DeleteAfter)
			return m.waitAction()
		}
		return Action{Kind: Delete}
	}
	if len(in.Containers) > 0 {
		return m.removeAll()
	}
	if len(in.Sandboxes) > 0 {
		return Action{Kind: RemoveSandbox, SandboxID: in.Sandboxes[0].ID}
	}
	return Action{Kind: Finish}
}

// pause stops the containers in the order of an end, and leaves the rest as it is.
func (m *machine) pause() Action {
	if a, ok := m.inOrder(m.in.Pause.Since, max(m.in.Pause.Grace, minGrace), true); ok {
		return a
	}
	return m.waitAction()
}

// toldWithin is how long containers stay, though the disk is short, for the API to hear how they ended.
const toldWithin = time.Second

// ended is the step of a pod that is over and still there. Its containers stay for their logs while there is room.
// They also are what says that the pod has run, unless the API or its Stop does.
func (m *machine) ended() Action {
	in := m.in
	switch {
	case !in.DiskShort || len(in.Containers) == 0 || Static(in.Pod):
		return m.waitAction()
	case Terminal(in.Pod):
		return m.removeAll()
	case in.Stop == nil:
		return m.waitAction()
	}
	if told := in.Stop.Since.Add(in.Stop.Grace + toldWithin); in.Now.Before(told) {
		m.wait(told)
		return m.waitAction()
	}
	return m.removeAll()
}

func (m *machine) removeAll() Action {
	var ids []string
	for _, c := range m.in.Containers {
		ids = append(ids, c.ID)
	}
	return Action{Kind: RemoveContainers, IDs: ids}
}

// madeFor is the grace written on the containers of a pod nobody knows.
func (m *machine) madeFor() time.Duration {
	g := minGrace
	for _, c := range m.in.Containers {
		g = max(g, time.Duration(c.Grace)*time.Second)
	}
	return g
}

// inOrder ends the containers that live; false: none does. Sidecars' preStop hooks begin at once, and their signals come
// after the other containers have ended, the last one's first. When the grace is over nobody waits for another.
func (m *machine) inOrder(since time.Time, grace time.Duration, restart bool) (Action, bool) {
	in, deadline := m.in, since.Add(grace)
	now, sidecars, hooks := m.living()
	if len(now)+len(sidecars) == 0 {
		return Action{}, false
	}
	if left := deadline.Sub(in.Now); left <= 0 {
		now = append(now, sidecars...)
	} else if len(sidecars) > 0 {
		if len(hooks) > 0 {
			for i := range hooks {
				hooks[i].Grace = left + LastGrace // for as long as their containers may live
			}
			return Action{Kind: RunHooks, Stops: hooks}, true
		}
		m.wait(deadline)
		last := sidecars[len(sidecars)-1]
		if over, began := in.Hooked[last.ID]; len(now) == 0 && (over || !began) {
			now = append(now, last)
		}
	}
	if a, ok := m.stopAll(now, since, grace, "Stopping container", restart); ok {
		return a, true
	}
	return m.waitAction(), true
}

// living returns the containers that have a process: sidecars in the order of their start, the others, and the sidecars'
// preStop hooks that have not begun.
func (m *machine) living() (others, sidecars []*Container, hooks []StopOne) {
	in := m.in
	for i := range in.Containers {
		if c := &in.Containers[i]; c.State == Running || c.State == Unknown {
			others = append(others, c)
		}
	}
	if in.Pod == nil {
		return others, nil, nil
	}
	for _, spec := range in.Pod.Spec.InitContainers {
		others = slices.DeleteFunc(others, func(c *Container) bool {
			if c.Name != spec.Name || !Restartable(&spec) {
				return false
			}
			sidecars = append(sidecars, c)
			_, began := in.Hooked[c.ID]
			if _, busy := in.Stopping[c.ID]; !began && !busy && c.State == Running && spec.Lifecycle != nil && spec.Lifecycle.PreStop != nil {
				hooks = append(hooks, StopOne{ID: c.ID, Name: c.Name})
			}
			return true
		})
	}
	return others, sidecars, hooks
}

// stopAll stops those of list that are not being stopped, or not soon enough.
func (m *machine) stopAll(list []*Container, since time.Time, grace time.Duration, reason string, restart bool) (Action, bool) {
	var stops []StopOne
	deadline := since.Add(grace)
	for _, c := range list {
		// One that outlived its grace is given the least there is, each time anew: what counts is when a stop that
		// began now would be over.
		left := max(deadline.Sub(m.in.Now), minGrace)
		by, busy := m.in.Stopping[c.ID]
		if busy && !by.After(m.in.Now.Add(left+2*time.Second)) {
			continue
		}
		_, hooked := m.in.Hooked[c.ID]
		if !busy && !m.in.Now.Before(deadline) {
			left = LastGrace
		}
		stops = append(stops, StopOne{ID: c.ID, Name: c.Name, Grace: left, Reason: reason, Hook: !busy && !hooked && c.State == Running, Restart: restart})
	}
	if len(stops) == 0 {
		return Action{}, false
	}
	return Action{Kind: StopContainers, Stops: stops}, true
}
