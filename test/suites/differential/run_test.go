//go:build system

package differential

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/util/retry"
)

const (
	// placeholder stands for the run's namespace in steps and views. It makes cluster-wide names unique.
	placeholder  = "HISTORY"
	historyLabel = "history"

	// patience is how long a difference must last without a write. It exceeds the timers that only one side has, of which
	// the longest is the period of upstream's pod garbage collector, 20 s.
	patience = 40 * time.Second
	// pendingPatience is the same for what findPending knows. A Job's backoff lasts at most 80 s here.
	pendingPatience = 3 * time.Minute

	endlessWrites = "its controllers do not stop writing"
)

// run is one execution of a history on both sides. Once it has stopped, its methods do nothing.
type run struct {
	*lab
	result
	namespace string
	// views are those of the last comparison. They are equal, so their items correspond by position.
	views twin[view]
	// refusals are the reasons for which each side has refused requests since the last comparison.
	refusals  twin[[]string]
	transient bool
	stepText  string
	// counter makes names, addresses and times unique.
	counter int
	pokes   int
}

func (r *run) stopped() bool { return r.err != nil || r.difference != nil }

func (r *run) next() int {
	r.counter++
	return r.counter
}

// run executes a history in a new namespace, whose name begins with prefix.
func (l *lab) run(h history, prefix string) result {
	r := &run{lab: l, result: result{history: h}, namespace: fmt.Sprintf("%s-%05d", prefix, l.runs.Add(1)), stepText: "create the namespace"}
	l.rounds.addRunning(1)
	defer l.rounds.addRunning(-1)
	for _, s := range l.sides {
		s.mu.Lock()
		s.records[r.namespace] = newRecord()
		s.mu.Unlock()
	}
	r.both(func(_ int, s *side) error {
		// Host ports need the privileged level.
		namespace := &corev1.Namespace{Name: r.namespace, Labels: map[string]string{"pod-security.kubernetes.io/enforce": "privileged"}}
		_, err := s.client.CoreV1().Namespaces().Create(r.ctx, namespace, metav1.CreateOptions{})
		return err
	})
	r.settle()
	for _, s := range h.steps {
		if r.stopped() {
			break
		}
		r.lastStep, r.stepText = s.number, fmt.Sprintf("%d: %s", s.number, s.text)
		s.apply(r)
	}
	for _, s := range l.sides {
		r.err = errors.Join(r.err, r.cleanUp(s))
	}
	return r.result
}

// cleanUp deletes the objects of the history. It leaves the namespace, whose deletion costs upstream many requests.
func (r *run) cleanUp(s *side) error {
	s.mu.Lock()
	entries := slices.Collect(maps.Values(s.records[r.namespace].entries))
	delete(s.records, r.namespace)
	s.mu.Unlock()
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Compare(kindIndex(a.object), kindIndex(b.object)) })
	options := &metav1.DeleteOptions{GracePeriodSeconds: new(int64(0)), PropagationPolicy: new(metav1.DeletePropagationBackground)}
	for _, e := range entries {
		if _, ok := e.object.(*corev1.ServiceAccount); ok {
			continue
		}
		err := s.request(http.MethodDelete, r.namespace, e.object).Name(e.object.GetName()).Body(options).Do(r.ctx).Error()
		if err != nil && !apierrors.IsNotFound(err) {
			return fmt.Errorf("clean up: %w", err)
		}
	}
	return nil
}

// both sends a request to each side. A refusal by a quota or a disruption budget is compared, and other errors stop the run.
func (r *run) both(request func(i int, s *side) error) {
	for i, s := range r.sides {
		if r.stopped() {
			return
		}
		err := request(i, s)
		if apierrors.IsTooManyRequests(err) || apierrors.IsForbidden(err) && strings.Contains(err.Error(), "quota") {
			r.refusals[i] = append(r.refusals[i], string(apierrors.ReasonForError(err)))
		} else if err != nil {
			r.err = fmt.Errorf("%s, in step %s: %w", sideNames[i], r.stepText, err)
		}
	}
}

// settle waits until both sides agree, or else stops the run with their difference. details describe the last action.
func (r *run) settle(details ...string) {
	if r.stopped() {
		return
	}
	r.actions = append(r.actions, strings.Join(append([]string{r.stepText}, details...), " - "))
	r.stepText = " "
	began, woken := time.Now(), false
	for r.ctx.Err() == nil {
		r.rounds.wait(r.ctx)
		views, lastWrite := r.observe()
		if r.pokeStarvedReplicaSets(views) {
			r.rounds.wait(r.ctx)
			views, lastWrite = r.observe()
		}
		d := compare(views)
		if d == nil && time.Since(lastWrite) >= quietTicks*tick {
			r.agree(views)
			return
		}
		if d != nil && !woken && views[ours].pending == "" && views[upstream].pending == "" {
			r.wakeUpstreamDaemonSet(views[upstream])
			woken = true
		}
		limit := patience
		if views[ours].pending != "" || views[upstream].pending != "" {
			limit = pendingPatience
		}
		looping := views[ours].pending == endlessWrites || views[upstream].pending == endlessWrites
		if d != nil && (looping || min(time.Since(began), time.Since(lastWrite)) > limit) {
			r.upstreamViews = append(r.upstreamViews, views[upstream])
			r.difference, r.explanation = d, explain(d)
			return
		}
	}
	r.err = r.ctx.Err()
}

func (r *run) observe() (views twin[view], lastWrite time.Time) {
	for i, s := range r.sides {
		s.withRecord(r.namespace, func(record *record) {
			views[i] = record.view(r.namespace, r.history.family == daemonSetFamily)
			if record.writes >= maxWrites {
				views[i].pending = endlessWrites
			}
			if record.lastWrite.After(lastWrite) {
				lastWrite = record.lastWrite
			}
		})
		for _, reason := range r.refusals[i] {
			views[i].items = append(views[i].items, item{title: "Refusal " + reason})
		}
		views[i].pending, views[i].transient = cmp.Or(views[i].pending, views[i].findPending()), r.transient
	}
	return views, lastWrite
}

func (r *run) agree(views twin[view]) {
	r.views, r.refusals, r.transient = views, twin[[]string]{}, false
	r.upstreamViews = append(r.upstreamViews, views[upstream])
	for _, s := range r.sides {
		s.withRecord(r.namespace, (*record).restart)
	}
}

// find returns the objects of the last comparison that match on Tripod's side.
func find[T object](r *run, match func(T) bool) (found []twin[T]) {
	if r.stopped() {
		return nil
	}
	for i, it := range r.views[ours].items {
		if o, ok := it.object.(T); ok && match(o) {
			found = append(found, twin[T]{o, r.views[upstream].items[i].object.(T)})
		}
	}
	return found
}

func named[T object](r *run, name string) []twin[T] {
	return find(r, func(o T) bool { return o.GetName() == r.localize(name) })
}

// title names an object in a report.
func (r *run) title(o object) string {
	return r.views[ours].items[slices.IndexFunc(r.views[ours].items, func(it item) bool { return it.object == o })].title
}

func (r *run) localize(text string) string { return strings.ReplaceAll(text, placeholder, r.namespace) }

func toJSON[T any](value T) string {
	encoded, err := json.Marshal(value)
	if err != nil {
		panic(err) // Every API type can be encoded.
	}
	return string(encoded)
}

func (r *run) create(template object) {
	r.both(func(_ int, s *side) error {
		o := newOfType(template)
		if err := json.Unmarshal([]byte(r.localize(toJSON(template))), o); err != nil {
			return err
		}
		return s.request(http.MethodPost, r.namespace, o).Body(o).Do(r.ctx).Error()
	})
}

func newOfType[T object](o T) T { return reflect.New(reflect.TypeOf(o).Elem()).Interface().(T) }

func remove[T object](r *run, target twin[T], options metav1.DeleteOptions) {
	r.both(func(i int, s *side) error {
		return s.request(http.MethodDelete, r.namespace, target[i]).Name(target[i].GetName()).Body(options.DeepCopy()).Do(r.ctx).Error()
	})
}

// patch sends the same patch to both sides.
func patch[T object](r *run, target twin[T], patchType types.PatchType, body string) {
	r.both(func(i int, s *side) error {
		return s.request(http.MethodPatch, r.namespace, target[i]).Name(target[i].GetName()).
			SetHeader("Content-Type", string(patchType)).Body([]byte(r.localize(body))).Do(r.ctx).Error()
	})
}

// update changes the current version of an object on both sides, or of its subresource.
func update[T object](r *run, target twin[T], change func(T), subresource ...string) {
	r.both(func(i int, s *side) error {
		return retry.RetryOnConflict(retry.DefaultRetry, func() error {
			o := newOfType(target[i])
			if err := s.request(http.MethodGet, r.namespace, o).Name(target[i].GetName()).Do(r.ctx).Into(o); err != nil {
				return err
			}
			change(o)
			return s.request(http.MethodPut, r.namespace, o).Name(o.GetName()).SubResource(subresource...).Body(o).Do(r.ctx).Error()
		})
	})
}
