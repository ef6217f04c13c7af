// Package volumes makes a pod's volumes on the host, keeps the ones that
// mirror API objects up to date, and takes everything down again.
//
// Each kind of volume is a package below this one; those that show API objects, and
// images, are made here. A claim is followed to its PersistentVolume once.
//
// A pod's files are in ROOT/UID: volumes/NAME holds each volume, claims/NAME.json
// where its claim led, images/NAME the note that containerd keeps an image for it, subpaths/ the bind mounts of
// subPath, containers/ the termination messages, etc-hosts the hosts file. What a
// pod has is found from the file system and the mount table alone, so what a crash
// left is taken down like anything else. The volumes are also shown where kubelet
// has them: see kubeletDir.
package volumes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/mounts"
	"github.com/tripod-cluster/tripod/nodeagent/podfiles"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/tokens"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/device"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/emptydir"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/hostpath"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/local"
)

// Manager makes and removes the volumes of one node's pods. It is safe for
// concurrent use on different pods.
type Manager struct {
	// Warn tells of a pod's volume that takes long or may not be as the pod wants it. It
	// is set before first use, and may be left nil.
	Warn func(pod *v1.Pod, reason, message string)
	// Note tells of a pod or claim that its volume is well. It is set before first use, and may be left nil.
	Note func(about runtime.Object, reason, message string)
	// Alone says whether a pod runs while no peer has answered: it starts without its tokens. It is set before first use, and may be left nil.
	Alone func(*v1.Pod) bool
	// BeforeWrite is called before Prepare formats or mounts a CSI or iSCSI volume, and an error prevents that. It is set
	// before first use, and may be left nil.
	BeforeWrite func(context.Context, *kind.Volume) error
	// KubeletPods is the directory in which add-ons look for the volumes of pods: /var/lib/kubelet/pods. It is set
	// before first use, and may be left empty.
	KubeletPods string

	root         string
	client       kubernetes.Interface
	images       Images
	facts        func(*v1.Pod) env.Facts
	kinds        []kind.Kind // of volumes that are not made here
	emptyDirs    emptydir.Kind
	tokens       *tokens.Source
	certificates *certificates
	operations   *prometheus.HistogramVec
	log          *slog.Logger

	downgradeMarker string // downgradeMarkerFile, except in tests
}

// New makes a Manager with the pods' files below root. images may be nil where
// there is no runtime, and so nothing of theirs to take down. facts gives what
// downward API fields and object volumes are read from. kinds are further ones; the
// first that says it is a volume's has it.
func New(root string, client kubernetes.Interface, images Images, facts func(*v1.Pod) env.Facts, log *slog.Logger, kinds ...kind.Kind) *Manager {
	m := &Manager{root: root, client: client, images: images, facts: facts, log: log, tokens: tokens.New(client), certificates: newCertificates(client), operations: newOperationsHistogram()}
	m.downgradeMarker = downgradeMarkerFile
	owners := &podfiles.FSGroupApplier{Roots: []string{root}}
	m.emptyDirs = emptydir.Kind{Allocatable: func(p *v1.Pod) v1.ResourceList { return m.facts(p).Allocatable }}
	m.kinds = append([]kind.Kind{
		m.emptyDirs,
		hostpath.Kind{},
		device.Kind{Owners: owners, Client: client},
		local.Kind{Owners: owners, Client: client},
	}, kinds...)
	return m
}

// GoBy makes tokens and certificates of pods be renewed by another clock than this host's: the cluster's, by which they end.
func (m *Manager) GoBy(now func() time.Time) { m.tokens.Now, m.certificates.now = now, now }

// Tokens are those of the pods, which go when a pod is released.
func (m *Manager) Tokens() *tokens.Source { return m.tokens }

// PodDir is the directory with a pod's files.
func (m *Manager) PodDir(uid types.UID) string { return filepath.Join(m.root, string(uid)) }

func (m *Manager) volumeDir(uid types.UID, name string) string {
	return filepath.Join(m.PodDir(uid), "volumes", name)
}

// Prepare makes every volume of the pod; it may be called again and goes on
// from what is there. A volume of an API object that was made before keeps its
// content when the API cannot be reached now.
func (m *Manager) Prepare(ctx context.Context, pod *v1.Pod) error {
	for _, d := range []string{"volumes", "containers"} {
		if err := os.MkdirAll(filepath.Join(m.PodDir(pod.UID), d), 0o750); err != nil {
			return fmt.Errorf("directory of pod %s: %w", pod.UID, err)
		}
	}
	m.reportKubeletDirError(pod, m.kubeletDir(pod.UID).create(m.PodDir(pod.UID)))
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if !used(pod, v.Name) {
			continue
		}
		began := time.Now()
		place, err := m.prepare(ctx, pod, nil, v)
		m.observeOperationDuration("volume_mount", m.Plugin(pod, v), began, err)
		if err != nil {
			return fmt.Errorf("MountVolume.SetUp failed for volume %q: %w", v.Name, err)
		}
		m.reportKubeletDirError(pod, m.addToKubeletDir(ctx, pod, v, place))
	}
	return nil
}

// used says whether any container mounts the volume; kubelet too leaves alone
// what nobody mounts.
func used(pod *v1.Pod, name string) bool {
	mounted, device := uses(pod, name)
	return mounted || device
}

// uses says whether containers of the pod have the volume as files, and as a device.
func uses(pod *v1.Pod, name string) (mounted, device bool) {
	for _, c := range pods.Containers(pod) {
		mounted = mounted || slices.ContainsFunc(c.VolumeMounts, func(m v1.VolumeMount) bool { return m.Name == name })
		device = device || slices.ContainsFunc(c.VolumeDevices, func(d v1.VolumeDevice) bool { return d.Name == name })
	}
	return mounted, device
}

// warnEvery is how often a volume says that it is still not there.
const warnEvery = time.Minute

// overdue tells of a volume that is not there until the function that it returns is
// called: a file system that does not answer gives no error, and to give many files
// to a group takes its time.
func (m *Manager) overdue(pod *v1.Pod, volume string) (done func()) {
	began, stop := time.Now(), make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		t := time.NewTicker(warnEvery)
		defer t.Stop()
		for {
			select {
			case <-stop:
				return
			case <-t.C:
				m.warn(pod, "FailedMount", fmt.Sprintf("volume %q is still not mounted after %s", volume, time.Since(began).Round(warnEvery)))
			}
		}
	})
	return func() { close(stop); wg.Wait() }
}

func (m *Manager) warn(pod *v1.Pod, reason, message string) {
	if m.Warn != nil {
		m.Warn(pod, reason, message)
	}
}

// existingVolumeTimeout limits the wait for the API if a volume already has content, such as after a restart of noded.
// The pod's worker cannot restart containers meanwhile. Refresh updates the volume later, in the background.
const existingVolumeTimeout = 10 * time.Second

// prepare makes a volume be there, and says where. c is the container that is to start; nil: none yet.
func (m *Manager) prepare(ctx context.Context, pod *v1.Pod, c *v1.Container, v *v1.Volume) (kind.Location, error) {
	defer m.overdue(pod, v.Name)()
	dir := m.volumeDir(pod.UID, v.Name)
	vol := m.newPluginVolume(pod, v)
	vol.Container = c
	if c == nil {
		vol.BeforeWrite = m.BeforeWrite
	}
	switch {
	case mirrors(v):
		if made(dir) {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, existingVolumeTimeout)
			defer cancel()
		}
		return kind.Location{Path: dir, ReadOnly: true, Relabel: true}, m.mirror(ctx, pod, v)
	case v.Image != nil:
		return kind.Location{Path: dir, ReadOnly: true}, nil // pulled and mounted for the first container that mounts it, as what keeps that container from starting
	case claimed(v):
		return m.persistent(ctx, vol, v)
	case isDiskEmptyDir(v):
		if err := m.kubeletDir(pod.UID).repairEmptyDir(dir); err != nil {
			return kind.Location{}, err
		}
	}
	if k := m.findPlugin(vol); k != nil {
		return k.Mount(ctx, vol)
	}
	return kind.Location{}, errors.New("this kind of volume is not supported by this node: use emptyDir, hostPath, configMap, secret, downwardAPI, projected, image, nfs, iscsi, or a PVC")
}

// mirrors says whether the volume shows API objects as files.
func mirrors(v *v1.Volume) bool {
	return v.ConfigMap != nil || v.Secret != nil || v.DownwardAPI != nil || v.Projected != nil
}

// Refresh brings up to date the volumes that show API objects, and those whose kind
// looks after them. It goes on past one that fails and returns all failures.
func (m *Manager) Refresh(ctx context.Context, pod *v1.Pod) error {
	var errs []error
	for i := range pod.Spec.Volumes {
		v := &pod.Spec.Volumes[i]
		if !used(pod, v.Name) {
			continue
		}
		refresh := m.refreshPluginVolume
		if mirrors(v) {
			refresh = m.mirror
		}
		if err := refresh(ctx, pod, v); err != nil {
			errs = append(errs, fmt.Errorf("volume %q: %w", v.Name, err))
		}
	}
	return errors.Join(errs...)
}

// ResizeMemoryVolume gives a memory-backed emptyDir with a sizeLimit the size that a new mount would have. It does nothing
// if the volume is not mounted.
func (m *Manager) ResizeMemoryVolume(pod *v1.Pod, v *v1.Volume) error {
	return mounts.ResizeMemory(m.volumeDir(pod.UID, v.Name), m.emptyDirs.MemorySize(pod, v.EmptyDir))
}

// Refreshable says whether the pod has volumes that Refresh would look at.
func (m *Manager) Refreshable(pod *v1.Pod) bool {
	return slices.ContainsFunc(pod.Spec.Volumes, func(v v1.Volume) bool {
		if claimed(&v) {
			return m.anyPluginSupportsRefresh()
		}
		_, ok := m.findPlugin(m.newPluginVolume(pod, &v)).(kind.Refresher)
		return ok || mirrors(&v)
	})
}

func (m *Manager) mirror(ctx context.Context, pod *v1.Pod, v *v1.Volume) error {
	dir := m.volumeDir(pod.UID, v.Name)
	secret := v.Secret != nil || v.Projected != nil
	files, err := m.payload(ctx, pod, v)
	if err != nil {
		if made(dir) && !isDefinite(err) {
			m.log.Warn("cannot refresh a volume; it keeps its old content", "pod", pod.Namespace+"/"+pod.Name, "volume", v.Name, "err", err)
			return nil
		}
		return err
	}
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o777); err != nil {
		return err
	}
	if secret {
		if err := mounts.Memory(dir, 0); err != nil {
			return err
		}
	}
	return writeAtomically(dir, files, nestedMountPoints(pod, v.Name), fsGroup(pod))
}

func made(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, dataLink))
	return err == nil
}

func fsGroup(pod *v1.Pod) *int64 {
	if pod.Spec.SecurityContext == nil {
		return nil
	}
	return pod.Spec.SecurityContext.FSGroup
}

// Release removes everything of a pod, and leaves what was mounted for it as it
// is everywhere else. No process of the pod may be left. It is idempotent.
func (m *Manager) Release(ctx context.Context, uid types.UID) (err error) {
	defer func(began time.Time) { m.observeOperationDuration("volume_unmount", "all", began, err) }(time.Now())
	m.tokens.Drop(uid)
	m.certificates.drop(uid)
	if err := m.removeBindMounts(uid); err != nil {
		return err
	}
	if err := errors.Join(m.releaseImages(ctx, uid), m.releasePluginVolumes(ctx, uid)); err != nil {
		return err
	}
	if err := errors.Join(m.kubeletDir(uid).remove(), mounts.Remove(m.PodDir(uid))); err != nil {
		return fmt.Errorf("remove files of pod %s: %w", uid, err)
	}
	return nil
}

// Pods returns the UIDs that have files here, or something of any kind of volume.
func (m *Manager) Pods() []types.UID {
	entries, _ := os.ReadDir(m.root)
	var out []types.UID
	for _, e := range entries {
		if e.IsDir() {
			out = append(out, types.UID(e.Name()))
		}
	}
	others := m.podsWithKubeletDir()
	for _, k := range m.kinds {
		others = append(others, k.Pods()...)
	}
	for _, uid := range others {
		if !slices.Contains(out, uid) {
			out = append(out, uid)
		}
	}
	return out
}
