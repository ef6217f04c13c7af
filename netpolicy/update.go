package netpolicy

import (
	"maps"
	"reflect"
)

// Update leads from one State to the next. A nil value says that something is gone.
type Update struct {
	Whole    bool                  `json:"whole,omitempty"` // what was before is forgotten
	Any      bool                  `json:"any"`
	Pods     map[string]*Pod       `json:"pods,omitempty"`
	Policies map[string]*Policy    `json:"policies,omitempty"`
	Sets     map[string]*SetChange `json:"sets,omitempty"`
}

// Empty says whether the update changes nothing of a State whose Any is any.
func (u *Update) Empty(any bool) bool {
	return !u.Whole && u.Any == any && len(u.Pods)+len(u.Policies)+len(u.Sets) == 0
}

// Diff is what leads from was to now; from nil it is Whole.
func Diff(was, now *State) *Update {
	u := &Update{Any: now.Any, Whole: was == nil}
	if was == nil {
		was = &State{}
	}
	u.Pods = differ(was.Pods, now.Pods, (*Pod).Equal)
	u.Policies = differ(was.Policies, now.Policies, func(a, b *Policy) bool { return reflect.DeepEqual(a, b) })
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

func differ[T any](was, now map[string]*T, equal func(a, b *T) bool) map[string]*T {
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

// After returns the State that an update leads to; s, which may be nil, stays as it is.
func (s *State) After(u *Update) *State {
	out := &State{Any: u.Any, Pods: map[string]*Pod{}, Policies: map[string]*Policy{}, Sets: map[string]*Set{}}
	if s != nil && !u.Whole {
		maps.Copy(out.Pods, s.Pods)
		maps.Copy(out.Policies, s.Policies)
		maps.Copy(out.Sets, s.Sets)
	}
	patch(out.Pods, u.Pods)
	patch(out.Policies, u.Policies)
	for name, c := range u.Sets {
		if c == nil {
			delete(out.Sets, name)
			continue
		}
		out.Sets[name] = out.Sets[name].After(*c)
	}
	return out
}

func patch[T any](into, with map[string]*T) {
	for k, v := range with {
		if v == nil {
			delete(into, k)
		} else {
			into[k] = v
		}
	}
}
