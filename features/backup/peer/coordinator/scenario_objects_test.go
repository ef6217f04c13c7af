package coordinator

import (
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

type simulatedVolume struct {
	name, pool, node string
	// These are set when it is created.
	uid, pv, handle string
	deleted         bool
}

type simulatedPod struct {
	name, node, uid string
	phase           corev1.PodPhase
	volumes         []*simulatedVolume
	// isLate is set for a pod that was created during the backup.
	hasHooks, isLate, deleted bool
	// locks counts the pre hooks whose post hook has yet to run.
	hookRuns, locks int
}

func (p *simulatedPod) needsHooks() bool {
	return p.hasHooks && !p.deleted && p.node != "" && p.phase != corev1.PodSucceeded
}

func await(check func() error) error {
	return poll.Wait(2*time.Minute, check, poll.Every(20*time.Millisecond))
}

func (s *scenario) createVolume(v *simulatedVolume) error {
	ctx, core := s.t.Context(), s.kube.CoreV1()
	s.created++
	v.pv = fmt.Sprintf("%s-%d", s.namespace, s.created)
	v.handle = v.pool + "/" + v.pv
	size := corev1.ResourceList{corev1.ResourceStorage: resource.MustParse("1Mi")}
	modes := []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce}
	if v.pool == cephapi.Shared {
		modes[0] = corev1.ReadWriteMany
	}
	claim, err := core.PersistentVolumeClaims(s.namespace).Create(ctx, &corev1.PersistentVolumeClaim{
		ObjectMeta: metav1.ObjectMeta{Name: v.name},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes: modes, VolumeName: v.pv, StorageClassName: new(""), Resources: corev1.VolumeResourceRequirements{Requests: size},
		},
	}, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	v.uid = string(claim.UID)
	pv := newInventory("v").pvs["v"]
	pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values = []string{v.node}
	if pv.Spec.CSI.VolumeHandle = v.handle; v.pool != disks.DefaultPool {
		pv.Spec.CSI.Driver, pv.Spec.NodeAffinity = cephapi.Driver, nil
	}
	pv.Name, pv.Annotations = v.pv, map[string]string{"pv.kubernetes.io/provisioned-by": pv.Spec.CSI.Driver}
	pv.Spec.Capacity, pv.Spec.AccessModes, pv.Spec.PersistentVolumeReclaimPolicy = size, modes, corev1.PersistentVolumeReclaimDelete
	pv.Spec.ClaimRef = &corev1.ObjectReference{Namespace: s.namespace, Name: v.name, UID: claim.UID}
	_, err = core.PersistentVolumes().Create(ctx, pv, metav1.CreateOptions{})
	return err
}

func (s *scenario) createPod(p *simulatedPod) error {
	pod, pods := newPod(p.name), s.kube.CoreV1().Pods(s.namespace)
	pod.Namespace, pod.UID, pod.Spec.NodeName = s.namespace, "", p.node
	pod.Spec.Containers, pod.Spec.TerminationGracePeriodSeconds = []corev1.Container{{Name: "main", Image: "image"}}, new(int64(0))
	for _, v := range p.volumes {
		source := corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: v.name}}
		pod.Spec.Volumes = append(pod.Spec.Volumes, corev1.Volume{Name: v.name, VolumeSource: source})
	}
	if p.hasHooks {
		pod.Annotations = map[string]string{"pre" + sitebackup.VeleroHookDomain + "command": "lock"}
	}
	var created *corev1.Pod
	err := await(func() (err error) { // The namespace may not have its ServiceAccount yet.
		created, err = pods.Create(s.t.Context(), pod, metav1.CreateOptions{})
		return err
	})
	if err != nil {
		return err
	}
	p.uid, created.Status.Phase = string(created.UID), p.phase
	if _, err := pods.UpdateStatus(s.t.Context(), created, metav1.UpdateOptions{}); err != nil {
		return err
	}
	return await(func() error {
		now, err := s.site.nodesAndPods()
		if !slices.ContainsFunc(now.pods, func(row *podtable.Row) bool { return row.UID == created.UID && row.Phase == p.phase }) {
			return errors.Join(errors.New("the pod is not in the cache"), err)
		}
		return nil
	})
}

func ignoreNotFound(err error) error {
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

func (s *scenario) deletePod(p *simulatedPod) error {
	p.deleted = true
	return ignoreNotFound(s.kube.CoreV1().Pods(s.namespace).Delete(s.t.Context(), p.name, metav1.DeleteOptions{}))
}

// deleteClaim leaves the PVC terminating while a pod uses it.
func (s *scenario) deleteClaim(v *simulatedVolume) error {
	return ignoreNotFound(s.kube.CoreV1().PersistentVolumeClaims(s.namespace).Delete(s.t.Context(), v.name, metav1.DeleteOptions{}))
}

func (s *scenario) deleteClaimAndPods(v *simulatedVolume) error {
	for _, p := range s.pods {
		if slices.Contains(p.volumes, v) {
			if err := s.deletePod(p); err != nil {
				return err
			}
		}
	}
	if err := s.deleteClaim(v); err != nil {
		return err
	}
	return s.awaitProvisioner(v)
}

// replaceClaim creates another PVC of the same name, and a pod with hooks on the other node.
func (s *scenario) replaceClaim(old *simulatedVolume) error {
	if err := s.deleteClaimAndPods(old); err != nil {
		return err
	}
	v := &simulatedVolume{name: old.name, pool: old.pool, node: map[string]string{"n1": "n2", "n2": "n1"}[old.node]}
	if err := s.createVolume(v); err != nil {
		return err
	}
	p := &simulatedPod{name: v.pv, node: v.node, phase: corev1.PodRunning, volumes: []*simulatedVolume{v}, hasHooks: true, isLate: true}
	s.lateVolumes, s.pods = append(s.lateVolumes, v), append(s.pods, p)
	return s.createPod(p)
}

func (s *scenario) deleteNamespace() error {
	s.namespaceDeleted = true
	for _, p := range s.pods {
		p.deleted = true
	}
	if err := s.kube.CoreV1().Namespaces().Delete(s.t.Context(), s.namespace, metav1.DeleteOptions{}); err != nil {
		return err
	}
	for _, v := range slices.Concat(s.volumes, s.lateVolumes) {
		if err := s.awaitProvisioner(v); err != nil {
			return err
		}
	}
	return nil
}

// awaitProvisioner lets a deletion win its race with the backup.
func (s *scenario) awaitProvisioner(v *simulatedVolume) error {
	v.deleted = true
	return await(func() error {
		if _, kept := s.storage.kept.Load(v.handle); !kept && !s.storage.isErased(v.handle) {
			return fmt.Errorf("the provisioner has neither erased nor kept %s", v.handle)
		}
		return nil
	})
}
