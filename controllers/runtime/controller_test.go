package runtime

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func TestOn_ReplacedObjectIsDeletedAndAdded(t *testing.T) {
	var got []string
	note := func(event string) func(*corev1.Pod) {
		return func(p *corev1.Pod) { got = append(got, event+" "+string(p.UID)) }
	}
	s := On(nil, Handlers[*corev1.Pod]{Add: note("add"), Delete: note("delete"), Update: func(_, p *corev1.Pod) { note("update")(p) }})
	a, b := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "a"}}, &corev1.Pod{ObjectMeta: metav1.ObjectMeta{UID: "b"}}
	s.handler.OnUpdate(a, a)
	s.handler.OnUpdate(a, b)
	if want := []string{"update a", "delete a", "add b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExplain_ReportsFailingReconcile(t *testing.T) {
	var fixed atomic.Bool
	g := run(t, Options{}, map[string]Builder{"a": func(q Queue) (Controller, error) {
		q.Add("shop/db")
		return Controller{
			Explain: func(string, string) ([]Wait, error) { return nil, nil },
			Reconcile: func(context.Context, string) (time.Duration, error) {
				if fixed.Load() {
					return 0, nil
				}
				return 0, errors.New("exceeded quota")
			},
		}, nil
	}})
	poll.Until(t, patience, "the error is named", func() bool {
		waits, err := g.Explain("a", "shop", "db")
		return err == nil && len(waits) == 1 && strings.Contains(waits[0].For, "exceeded quota")
	})
	fixed.Store(true)
	poll.Until(t, patience, "the error is forgotten", func() bool {
		waits, err := g.Explain("a", "shop", "db")
		return err == nil && len(waits) == 0
	})
}

// busyInformer is processing its first list, and accepts no handler meanwhile.
type busyInformer struct {
	cache.SharedInformer
	block func()
}

func (b busyInformer) AddEventHandler(cache.ResourceEventHandler) (cache.ResourceEventHandlerRegistration, error) {
	b.block()
	return nil, errors.New("stopped")
}

func TestRun_EndsWhileARestartedControllerWaitsForABusyInformer(t *testing.T) {
	for _, step := range []string{"build", "add handler"} {
		t.Run(step, func(t *testing.T) {
			blocked := make(chan struct{})
			block := func() { close(blocked); <-t.Context().Done() }
			var builds atomic.Int32
			g := run(t, Options{}, map[string]Builder{"a": func(Queue) (Controller, error) {
				if builds.Add(1) == 1 {
					return Controller{}, errors.New("the first instance fails")
				}
				if step == "build" {
					block()
				}
				return Controller{Sources: []Source{Each(busyInformer{block: block}, func(string) {})}}, nil
			}})
			<-blocked
			if err := g.stop(); err != nil {
				t.Fatal(err)
			}
		})
	}
}
