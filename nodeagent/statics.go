package nodeagent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/static"
	"github.com/tripod-cluster/tripod/nodeagent/status"
)

// mirrorAgain is the pause after the API did not take a mirror.
const mirrorAgain = 10 * time.Second

// statics is what the agent knows of static pods beside their workers.
type statics struct {
	dir  static.Dir // for the sync loop alone
	kick chan struct{}

	mu       sync.Mutex
	mirrors  map[types.UID]*v1.Pod // as the API told, by their own UID
	broken   []string              // files
	unmirror []string              // why the API does not show pods
}

func (s *statics) changed() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// StaticProblems says which files of static pods cannot be used, and which of those pods the API does not show.
func (a *Agent) StaticProblems() []string {
	a.statics.mu.Lock()
	defer a.statics.mu.Unlock()
	return slices.Concat(a.statics.broken, a.statics.unmirror)
}

// syncStatic makes the static pods be those of their directory. last are pods that an earlier noded ran.
func (a *Agent) syncStatic(last []*v1.Pod) {
	wish, changed := a.statics.dir.Look()
	if changed {
		a.tellBroken(wish)
	}
	a.telling.Lock()
	defer a.telling.Unlock()
	for _, p := range last {
		switch {
		case !pods.Static(p):
		case wish.Keeps(p):
			a.take(p)
		default:
			a.orphan(cri.PodRef(p))
		}
	}
	// A name stays with the pod that has it: while that ends, for its ports and files, and while a mistake keeps it.
	held := map[string]bool{}
	a.everyWorker(func(w *worker) {
		p := a.pods.get(w.uid())
		static := p != nil && pods.Static(p)
		if static && !w.isGone() && !wish.Keeps(p) {
			a.podRemoved(p)
		}
		if len(wish.Pods) > 0 && (w.isGone() || static && wish.Pods[p.UID] == nil) {
			held[w.ref.Namespace+"/"+w.ref.Name] = true
		}
	})
	for uid, p := range wish.Pods {
		switch have := a.pods.get(uid); {
		case held[p.Namespace+"/"+p.Name]:
		case have == nil:
			a.take(p)
		case have.Annotations[static.FileAnnotation] != p.Annotations[static.FileAnnotation]:
			moved := p.DeepCopy()
			moved.Status = have.Status
			a.take(moved)
		}
	}
}

func (a *Agent) tellBroken(wish static.Wish) {
	var broken []string
	for _, name := range slices.Sorted(maps.Keys(wish.Broken)) {
		broken = append(broken, "static pods stay as they were: "+wish.Broken[name].Error())
	}
	a.statics.mu.Lock()
	was := a.statics.broken
	a.statics.broken = broken
	a.statics.mu.Unlock()
	for _, why := range broken {
		if !slices.Contains(was, why) {
			a.cfg.Logger.Error("a file of static pods cannot be used", "err", why)
			a.events.Event(a.node.Ref(), v1.EventTypeWarning, "InvalidStaticPod", why)
		}
	}
}

// report has a pod's status be known. The agent is the API of its static pods.
func (w *worker) report(pod *v1.Pod, st v1.PodStatus) {
	switch {
	case w.a.alone(pod): // what the API has of it is not known
	case !pods.Static(pod):
		w.a.status.Set(pod, st)
	case !status.Equal(pod.Status, st):
		next := *pod
		next.Status = st
		w.told(w.a.pods.told(&next))
		w.a.statics.changed()
	}
}

// mirrorTold takes a pod of the API if it is a mirror, and says whether it is.
func (a *Agent) mirrorTold(p *v1.Pod, there bool) bool {
	if _, ok := static.Mirrored(p); !ok {
		return false
	}
	s := &a.statics
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mirrors[p.UID] = p; !there {
		delete(s.mirrors, p.UID)
		a.status.Forget(p.UID)
	}
	s.changed()
	return true
}

// mirrorOf is the mirror of a static pod; nil: it has none.
func (a *Agent) mirrorOf(uid types.UID) *v1.Pod {
	a.statics.mu.Lock()
	defer a.statics.mu.Unlock()
	for _, m := range a.statics.mirrors {
		if of, _ := static.Mirrored(m); of == uid && m.DeletionTimestamp == nil {
			return m
		}
	}
	return nil
}

// keepMirrors has the API show each static pod, and nothing else as one, until ctx ends.
func (a *Agent) keepMirrors(ctx context.Context) {
	var again <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.statics.kick:
		case <-again:
		}
		if again = nil; !a.listed.Load() {
			continue
		}
		problems := a.mirror(ctx)
		a.statics.mu.Lock()
		was := a.statics.unmirror
		a.statics.unmirror = problems
		a.statics.mu.Unlock()
		if len(problems) > 0 {
			again = time.After(mirrorAgain)
			if !slices.Equal(was, problems) && ctx.Err() == nil {
				a.cfg.Logger.Warn("the API does not show static pods as they are, will try again", "err", problems)
			}
		}
	}
}

func (a *Agent) mirror(ctx context.Context) (problems []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	a.statics.mu.Lock()
	mirrors := slices.Collect(maps.Values(a.statics.mirrors))
	a.statics.mu.Unlock()
	taken := map[string]bool{}
	for _, m := range mirrors {
		taken[m.Namespace+"/"+m.Name] = true // one that goes now is made again when the watch says so
		uid, _ := static.Mirrored(m)
		if p := a.pods.get(uid); p != nil && pods.Static(p) && p.Name == m.Name && p.Namespace == m.Namespace && m.DeletionTimestamp == nil {
			st := *p.Status.DeepCopy()
			st.QOSClass = m.Status.QOSClass // which the API does not let change
			a.status.Set(m, st)
		} else if err := a.status.Delete(ctx, m); err != nil {
			problems = append(problems, err.Error())
		}
	}
	for _, p := range a.pods.all() {
		if w := a.worker(p.UID); !pods.Static(p) || taken[p.Namespace+"/"+p.Name] || w == nil || w.isGone() {
			continue
		}
		_, err := a.cfg.Client.CoreV1().Pods(p.Namespace).Create(ctx, static.Mirror(p, a.node.Node()), metav1.CreateOptions{})
		if apierrors.IsAlreadyExists(err) { // the watch may not have told yet
			if m, _ := a.cfg.Client.CoreV1().Pods(p.Namespace).Get(ctx, p.Name, metav1.GetOptions{}); m != nil && m.Annotations[v1.MirrorPodAnnotationKey] != "" {
				continue
			}
		}
		if err != nil {
			problems = append(problems, fmt.Sprintf("static pod %s/%s runs, and kubectl does not show it: %v", p.Namespace, p.Name, err))
		}
	}
	slices.Sort(problems)
	return problems
}
