package status

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	apiequality "k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/apimachinery/pkg/util/strategicpatch"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/util/workqueue"
)

const (
	senders     = 4
	sendTimeout = 15 * time.Second
)

// Manager sends pod statuses to the API: each change once, the newest only,
// again with growing delays while the API does not answer.
type Manager struct {
	client kubernetes.Interface
	log    *slog.Logger
	// sent is told the pod as the API holds it after a change.
	sent  func(*v1.Pod)
	queue workqueue.TypedRateLimitingInterface[types.UID]

	mu   sync.Mutex
	want map[types.UID]*v1.Pod // pod with the status it shall have
	have map[types.UID]*v1.Pod // pod as the API last told
	base map[types.UID]*v1.Pod // pod from which want's status was made
	last map[types.UID]answer
}

// answer is what became of the status that was sent last.
type answer struct {
	sent     v1.PodStatus
	from, to string // versions of the pod: that it was made from, and with it
	// partly: the API left out some of it, as it does for features that are off there.
	partly bool
}

// has says whether to send a status of pod would change nothing, since just that was sent.
func (a answer) has(pod *v1.Pod, st v1.PodStatus) bool {
	v := pod.ResourceVersion
	return (v != "" && v == a.from || a.partly && v == a.to || !a.partly && a.supersedes(v)) && Equal(a.sent, st)
}

// supersedes reports whether a version of the pod lies between the one that the status was made from and the write.
func (a answer) supersedes(version string) bool {
	return isOlderVersion(a.from, version) && isOlderVersion(version, a.to)
}

func isOlderVersion(x, y string) bool {
	order, err := resourceversion.CompareResourceVersion(x, y)
	return err == nil && order < 0
}

// NewManager makes a Manager. sent is called with what the API answered, from
// the manager's goroutines.
func NewManager(client kubernetes.Interface, log *slog.Logger, sent func(*v1.Pod)) *Manager {
	return &Manager{client: client, log: log, sent: sent, want: map[types.UID]*v1.Pod{}, have: map[types.UID]*v1.Pod{}, base: map[types.UID]*v1.Pod{}, last: map[types.UID]answer{},
		queue: workqueue.NewTypedRateLimitingQueue(workqueue.NewTypedItemExponentialFailureRateLimiter[types.UID](200*time.Millisecond, 10*time.Second))}
}

// Set wants pod to have the given status. pod is as the API last told.
func (m *Manager) Set(pod *v1.Pod, st v1.PodStatus) { m.SetWithin(pod, st, 0) }

// SetWithin is like Set, but waits up to delay for a newer status to send instead. Later calls never extend the wait.
func (m *Manager) SetWithin(pod *v1.Pod, st v1.PodStatus, delay time.Duration) {
	w := *pod
	w.Status = st
	m.mu.Lock()
	unchanged := false
	if before := m.want[pod.UID]; before != nil {
		w.Status = keepTimes(st, pod.Status, before.Status, m.base[pod.UID].Status)
		unchanged = before.ResourceVersion == pod.ResourceVersion && Equal(before.Status, w.Status)
	}
	m.want[pod.UID], m.have[pod.UID], m.base[pod.UID] = &w, pod, pod
	last := m.last[pod.UID]
	m.mu.Unlock()
	awaitsRetry := unchanged && m.queue.NumRequeues(pod.UID) > 0
	if !awaitsRetry && !Equal(pod.Status, w.Status) && !last.has(pod, w.Status) {
		m.queue.AddAfter(pod.UID, delay)
	}
}

// keepTimes gives st, made from base, the times of what was news already in the status before it, made from older. Until
// the API has answered, each look at the pod takes it for news again, and a second later that would be another write.
func keepTimes(st, base, before, older v1.PodStatus) v1.PodStatus {
	if base.StartTime == nil && before.StartTime != nil {
		st.StartTime = before.StartTime
	}
	st.Conditions = slices.Clone(st.Conditions)
	for i, c := range st.Conditions {
		same := func(o v1.PodCondition) bool { return o.Type == c.Type && o.Status == c.Status }
		if k := slices.IndexFunc(before.Conditions, same); k >= 0 && !slices.ContainsFunc(base.Conditions, same) && !slices.ContainsFunc(older.Conditions, same) {
			st.Conditions[i].LastTransitionTime = before.Conditions[k].LastTransitionTime
		}
	}
	return st
}

// Equal says whether two statuses are the same to the API.
func Equal(a, b v1.PodStatus) bool { return apiequality.Semantic.DeepEqual(a, b) }

// Current reports whether a pod's status has been set, and the API has it.
func (m *Manager) Current(uid types.UID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	want := m.want[uid]
	return want != nil && (Equal(m.have[uid].Status, want.Status) || m.last[uid].has(want, want.Status))
}

// Forget ends the sending for a pod.
func (m *Manager) Forget(uid types.UID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.want, uid)
	delete(m.have, uid)
	delete(m.base, uid)
	delete(m.last, uid)
}

// Run sends until ctx ends.
func (m *Manager) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for range senders {
		wg.Go(func() {
			for {
				uid, stop := m.queue.Get()
				if stop {
					return
				}
				if err := m.Flush(ctx, uid); err != nil && ctx.Err() == nil {
					m.log.Warn("cannot update the pod status; retrying", "uid", uid, "err", err)
					m.queue.AddRateLimited(uid)
				} else {
					m.queue.Forget(uid)
				}
				m.queue.Done(uid)
			}
		})
	}
	<-ctx.Done()
	m.queue.ShutDown()
	wg.Wait()
}

// Flush sends the status a pod shall have, if it differs from what the API
// holds. A pod that is gone, or another of the same name, is not an error.
func (m *Manager) Flush(ctx context.Context, uid types.UID) error {
	m.mu.Lock()
	want, have, last := m.want[uid], m.have[uid], m.last[uid]
	m.mu.Unlock()
	if want == nil || Equal(have.Status, want.Status) || last.has(want, want.Status) {
		return nil
	}
	patch, err := patchOf(have, want)
	if err != nil {
		return fmt.Errorf("status of pod %s/%s: %w", want.Namespace, want.Name, err)
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	got, err := m.client.CoreV1().Pods(want.Namespace).Patch(ctx, want.Name, types.StrategicMergePatchType, patch, metav1.PatchOptions{}, "status")
	if apierrors.IsNotFound(err) || apierrors.IsConflict(err) { // gone, or a successor with another UID
		m.Forget(uid)
		return nil
	}
	if err != nil {
		return fmt.Errorf("status of pod %s/%s: %w", want.Namespace, want.Name, err)
	}
	got.ManagedFields = nil // nobody here reads them
	m.mu.Lock()
	if m.have[uid] == have {
		m.have[uid] = got
	}
	if m.want[uid] != nil { // else it was forgotten meanwhile
		// A patch that was made from a pod without the previous write does not remove what that write added. The API did
		// not cause such a difference, so the status is sent again from the newer pod.
		partly := !Equal(got.Status, want.Status) && !isOlderVersion(have.ResourceVersion, last.to)
		m.last[uid] = answer{want.Status, want.ResourceVersion, got.ResourceVersion, partly}
	}
	m.mu.Unlock()
	if m.sent != nil {
		m.sent(got)
	}
	return nil
}

func patchOf(have, want *v1.Pod) ([]byte, error) {
	a, err := json.Marshal(&v1.Pod{Status: have.Status})
	if err != nil {
		return nil, err
	}
	// The UID makes the patch fail on another pod of the same name.
	b, err := json.Marshal(&v1.Pod{ObjectMeta: metav1.ObjectMeta{UID: want.UID}, Status: want.Status})
	if err != nil {
		return nil, err
	}
	return strategicpatch.CreateTwoWayMergePatch(a, b, v1.Pod{})
}

// Delete sends the last status and then removes the pod from the API at once.
// A pod that is gone already is not an error.
func (m *Manager) Delete(ctx context.Context, pod *v1.Pod) error {
	if err := m.Flush(ctx, pod.UID); err != nil && !apierrors.IsInvalid(err) { // one that is refused would be so for good
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	grace := int64(0)
	err := m.client.CoreV1().Pods(pod.Namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{GracePeriodSeconds: &grace, Preconditions: &metav1.Preconditions{UID: &pod.UID}})
	if err != nil && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		return fmt.Errorf("delete pod %s/%s: %w", pod.Namespace, pod.Name, err)
	}
	return nil
}
