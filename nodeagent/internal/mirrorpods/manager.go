// Package mirrorpods maintains the mirror pods that represent a node's static pods in the API.
package mirrorpods

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/static"
)

// retryInterval is the delay after a mirror pod could not be created or deleted.
const retryInterval = 10 * time.Second

// StatusWriter is the subset of status.Manager that a Manager uses.
type StatusWriter interface {
	Set(*v1.Pod, v1.PodStatus)
	Delete(context.Context, *v1.Pod) error
	Forget(types.UID)
}

// Config has the dependencies of a Manager. All fields are required.
type Config struct {
	Client     kubernetes.Interface
	Status     StatusWriter
	Node       func() *v1.Node
	Pod        func(types.UID) *v1.Pod // returns a pod of this node with its latest status, or nil
	Pods       func() []*v1.Pod        // returns all pods of this node
	Desired    func(types.UID) bool    // returns false for a pod that is being removed
	PodsListed func() bool             // reports whether Observe has seen the initial list of pods
	Logger     *slog.Logger
}

// Manager keeps exactly one mirror pod per static pod. It is safe for concurrent use.
type Manager struct {
	cfg          Config
	syncRequests chan struct{}

	mu              sync.Mutex
	mirrorPodsByUID map[types.UID]*v1.Pod // from the watch, by the mirror pod's own UID
	lastSyncErrors  []string              // the failures of the last sync
}

// New returns a Manager that knows no mirror pods yet.
func New(cfg Config) *Manager {
	return &Manager{cfg: cfg, syncRequests: make(chan struct{}, 1), mirrorPodsByUID: map[types.UID]*v1.Pod{}}
}

// Trigger asks Run to sync the mirror pods. It does not block.
func (m *Manager) Trigger() {
	select {
	case m.syncRequests <- struct{}{}:
	default:
	}
}

// Problems describes the failures of Run's last sync. The caller must not modify the result.
func (m *Manager) Problems() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lastSyncErrors
}

// Observe records a pod from the watch if it is a mirror pod, and reports whether it is one. exists is false for a
// deletion.
func (m *Manager) Observe(p *v1.Pod, exists bool) bool {
	if _, ok := static.Mirrored(p); !ok {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mirrorPodsByUID[p.UID] = p; !exists {
		delete(m.mirrorPodsByUID, p.UID)
		m.cfg.Status.Forget(p.UID)
	}
	m.Trigger()
	return true
}

// Get returns the mirror pod of the static pod with the given UID, or nil.
func (m *Manager) Get(uid types.UID) *v1.Pod {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, mirror := range m.mirrorPodsByUID {
		if staticUID, _ := static.Mirrored(mirror); staticUID == uid && mirror.DeletionTimestamp == nil {
			return mirror
		}
	}
	return nil
}

// Run reconciles mirror pods after each Trigger, and retries failures, until ctx is cancelled.
func (m *Manager) Run(ctx context.Context) {
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-m.syncRequests:
		case <-retry:
		}
		if retry = nil; !m.cfg.PodsListed() {
			continue
		}
		problems := m.Sync(ctx)
		m.mu.Lock()
		previous := m.lastSyncErrors
		m.lastSyncErrors = problems
		m.mu.Unlock()
		if len(problems) > 0 {
			retry = time.After(retryInterval)
			if !slices.Equal(previous, problems) && ctx.Err() == nil {
				m.cfg.Logger.Warn("cannot sync mirror pods; retrying", "err", problems)
			}
		}
	}
}

// Sync creates missing mirror pods, deletes stale ones and updates the status of the others. It returns a sorted
// description of the failures.
func (m *Manager) Sync(ctx context.Context) (problems []string) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	m.mu.Lock()
	mirrors := slices.Collect(maps.Values(m.mirrorPodsByUID))
	m.mu.Unlock()
	hasMirror := map[string]bool{}
	for _, mirror := range mirrors {
		hasMirror[mirror.Namespace+"/"+mirror.Name] = true // A mirror pod that is deleted here is recreated after the watch reports the deletion.
		uid, _ := static.Mirrored(mirror)
		if p := m.cfg.Pod(uid); p != nil && pods.Static(p) && p.Name == mirror.Name && p.Namespace == mirror.Namespace && mirror.DeletionTimestamp == nil {
			st := *p.Status.DeepCopy()
			st.QOSClass = mirror.Status.QOSClass // The field is immutable.
			m.cfg.Status.Set(mirror, st)
		} else if err := m.cfg.Status.Delete(ctx, mirror); err != nil {
			problems = append(problems, err.Error())
		}
	}
	for _, p := range m.cfg.Pods() {
		if !pods.Static(p) || hasMirror[p.Namespace+"/"+p.Name] || !m.cfg.Desired(p.UID) {
			continue
		}
		_, err := m.cfg.Client.CoreV1().Pods(p.Namespace).Create(ctx, static.Mirror(p, m.cfg.Node()), metav1.CreateOptions{})
		if apierrors.IsAlreadyExists(err) { // The watch may be lagging.
			if mirror, _ := m.cfg.Client.CoreV1().Pods(p.Namespace).Get(ctx, p.Name, metav1.GetOptions{}); mirror != nil && mirror.Annotations[v1.MirrorPodAnnotationKey] != "" {
				continue
			}
		}
		if err != nil {
			problems = append(problems, fmt.Sprintf("static pod %s/%s is running, but its mirror pod cannot be created: %v", p.Namespace, p.Name, err))
		}
	}
	slices.Sort(problems)
	return problems
}
