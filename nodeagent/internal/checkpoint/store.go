// Package checkpoint saves pods and the API objects that they need, so that a node can start its pods while the control
// plane is unreachable. It implements the rememberPods policy; package recall implements the files.
package checkpoint

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/recall"
)

// Policy selects what is saved. Its values equal those of nodeagent.Remember.
type Policy int

// The policies, from saving the least to saving the most.
const (
	StaticOnly Policy = iota
	WithoutSecrets
	All
)

// SecretKind is the key kind of Secrets, which only the policy All saves.
const SecretKind = "secret"

// checkpointPodSource is the value of pods.SourceAnnotation for a pod that runs from its checkpoint.
const checkpointPodSource = "recalled"

var podKey = recall.ObjectKey{Kind: "pod"}

// Offline reports whether a pod runs from its checkpoint, which means that the API server has not sent it since startup.
func Offline(pod *v1.Pod) bool { return pod.Annotations[pods.SourceAnnotation] == checkpointPodSource }

// MarkOffline annotates a pod as running from its checkpoint.
func MarkOffline(pod *v1.Pod) {
	metav1.SetMetaDataAnnotation(&pod.ObjectMeta, pods.SourceAnnotation, checkpointPodSource)
}

// PodDirs lists and locates the pod directories, in which the checkpoints are stored.
type PodDirs interface {
	Pods() []types.UID
	PodDir(types.UID) string
}

// Store reads and writes the checkpoints of one node's pods.
type Store struct {
	Policy   Policy
	NodeName string
	Dirs     PodDirs
	Logger   *slog.Logger

	hasFailed atomic.Bool
}

// TakeFailure reports whether Fetch has left an object without a checkpoint since the last call.
func (s *Store) TakeFailure() bool { return s.hasFailed.Swap(false) }

func (s *Store) checkpointForPod(uid types.UID) recall.Checkpoint {
	return recall.Checkpoint(s.Dirs.PodDir(uid))
}

// ShouldSave reports whether the pod's checkpoint should be kept up to date.
func (s *Store) ShouldSave(pod *v1.Pod) bool {
	return !Offline(pod) && (s.Policy != StaticOnly || pods.Static(pod))
}

// SavePod saves a pod without its resource version, so that any version from the API counts as newer, even after a
// snapshot restore.
func (s *Store) SavePod(pod *v1.Pod) error {
	saved := *pod
	saved.ResourceVersion, saved.ManagedFields = "", nil
	return s.checkpointForPod(pod.UID).Save(podKey, &saved)
}

// DeletePod deletes a saved pod, so that it does not start again.
func (s *Store) DeletePod(uid types.UID) error { return s.checkpointForPod(uid).Drop(podKey) }

// LoadPod returns a saved pod, or nil.
func (s *Store) LoadPod(uid types.UID) *v1.Pod {
	if pod := new(v1.Pod); s.checkpointForPod(uid).Get(podKey, pod) && pod.UID == uid {
		return pod
	}
	return nil
}

// LoadAll returns all checkpointed pods, and deletes the data that the policy no longer allows on disk.
func (s *Store) LoadAll() (out []*v1.Pod) {
	for _, uid := range s.Dirs.Pods() {
		saved, p := s.checkpointForPod(uid), &v1.Pod{}
		ok := saved.Get(podKey, p) && p.UID == uid && p.Spec.NodeName == s.NodeName
		var err error
		switch {
		case ok && pods.Static(p), s.Policy == All:
		case s.Policy == WithoutSecrets:
			err = saved.DropAll(SecretKind)
		default:
			ok, err = false, saved.DropAll("*")
		}
		if err != nil {
			s.Logger.Warn("cannot delete checkpoint data that rememberPods excludes", "uid", uid, "err", err)
		}
		if ok {
			out = append(out, p)
		}
	}
	return out
}

// Fetch calls get to read an object that a pod needs from the API, and checkpoints the result. For an offline pod it
// returns the checkpointed result instead. NotFound is checkpointed too, because the object may be optional.
func Fetch[T any](s *Store, pod *v1.Pod, key recall.ObjectKey, get func() (T, error)) (v T, err error) {
	saved, absent := s.checkpointForPod(pod.UID), recall.ObjectKey{Kind: "absent", Name: key.Kind + "/" + key.Name}
	if Offline(pod) {
		switch {
		case saved.Get(key, &v):
			return v, nil
		case saved.Get(absent, new(bool)):
			return v, apierrors.NewNotFound(v1.Resource(key.Kind), key.Name)
		}
		return v, fmt.Errorf("the control plane is unreachable, and the node has no checkpoint of %s: see rememberPods in noded.yaml", strings.TrimSpace(key.Kind+" "+key.Name))
	}
	v, err = get()
	isAllowed := key.Kind != SecretKind || s.Policy == All
	var saveErr error
	switch {
	case s.Policy == StaticOnly:
	case apierrors.IsNotFound(err):
		saveErr = errors.Join(saved.Drop(key), saved.Save(absent, true))
	case err != nil:
		// This may have been the retry of a failed write, so the object must stay due.
		if isAllowed && !saved.Get(key, new(T)) && !saved.Get(absent, new(bool)) {
			s.hasFailed.Store(true)
		}
	case !isAllowed:
		saveErr = saved.Drop(absent)
	default:
		saveErr = errors.Join(saved.Drop(absent), saved.Save(key, v))
	}
	if saveErr != nil && !s.hasFailed.Swap(true) {
		s.Logger.Warn("cannot checkpoint an object that the pod needs; retrying, because the pod would wait for the control plane after a reboot", "pod", pod.Namespace+"/"+pod.Name, "err", saveErr)
	}
	return v, err
}
