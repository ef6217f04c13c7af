package netpolicy

import (
	"maps"
	"reflect"
)

// Update is the delta between two States. A nil map value deletes the entry.
type Update struct {
	Whole    bool                  `json:"whole,omitempty"` // the update replaces the entire previous State
	Any      bool                  `json:"any"`
	Pods     map[string]*Pod       `json:"pods,omitempty"`
	Policies map[string]*Policy    `json:"policies,omitempty"`
	Sets     map[string]*SetChange `json:"sets,omitempty"`
}

// Empty reports whether the update is a no-op for a State whose Any field has the given value.
func (u *Update) Empty(any bool) bool {
	return !u.Whole && u.Any == any && len(u.Pods)+len(u.Policies)+len(u.Sets) == 0
}

// Diff returns the update that turns was into now. If was is nil, the update has Whole set.
func Diff(was, now *State) *Update {
	u := &Update{Any: now.Any, Whole: was == nil}
	if was == nil {
		was = &State{}
	}
	u.Pods = diffMap(was.Pods, now.Pods, (*Pod).Equal)
	u.Policies = diffMap(was.Policies, now.Policies, func(a, b *Policy) bool { return reflect.DeepEqual(a, b) })
	u.Sets = map[string]*SetChange{}
	for name, s := range now.Sets {
		old := was.Sets[name]
		if old == s {
			continue
		}
		change := s.Since(old)
		if old != nil && len(change.Add)+len(change.Remove) == 0 {
			continue
		}
		u.Sets[name] = &change
	}
	for name := range was.Sets {
		if now.Sets[name] == nil {
			u.Sets[name] = nil
		}
	}
	return u
}

func diffMap[T any](was, now map[string]*T, equal func(a, b *T) bool) map[string]*T {
	out := map[string]*T{}
	for k, v := range now {
		if old := was[k]; old != v && (old == nil || !equal(old, v)) {
			out[k] = v
		}
	}
	for k := range was {
		if now[k] == nil {
			out[k] = nil
		}
	}
	return out
}

// After returns a new State with the update applied. s may be nil and is not modified.
func (s *State) After(u *Update) *State {
	out := &State{Any: u.Any, Pods: map[string]*Pod{}, Policies: map[string]*Policy{}, Sets: map[string]*Set{}}
	if s != nil && !u.Whole {
		maps.Copy(out.Pods, s.Pods)
		maps.Copy(out.Policies, s.Policies)
		maps.Copy(out.Sets, s.Sets)
	}
	patchMap(out.Pods, u.Pods)
	patchMap(out.Policies, u.Policies)
	for name, c := range u.Sets {
		if c == nil {
			delete(out.Sets, name)
			continue
		}
		out.Sets[name] = out.Sets[name].After(*c)
	}
	return out
}

func patchMap[T any](into, with map[string]*T) {
	for k, v := range with {
		if v == nil {
			delete(into, k)
		} else {
			into[k] = v
		}
	}
}
