package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"
	ktypes "k8s.io/kubelet/pkg/types"

	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/api/fencing/podclass"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/discard"
	"github.com/tripod-cluster/tripod/nodeagent/internal/podfence"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
)

// FencingProblems returns what is wrong with fencing on this node. It returns nil while fencing is off.
func (a *Agent) FencingProblems() []string { return a.fencing.Problems() }

// hostFencingConfig returns the part of the configuration that refers to the host.
func hostFencingConfig(cfg Config) podfence.Config {
	return podfence.Config{
		StateDir: filepath.Join(cfg.RootDir, "fencing"), RuntimeDir: agentapi.RuntimeDir, PodNamespaces: "/run/netns/cni-*",
		Agent: agentapi.NewClient(agentapi.Socket), StartAgent: agentapi.StartService,
		CheckQuorum: podfence.LocalPeer(podfence.ControldSocket).CheckQuorum, Sync: discard.SyncReachable,
		Reboot: discard.Reboot, CleanupTimeout: podfence.DefaultCleanupTimeout, Logger: cfg.Logger,
	}
}

func (a *Agent) newFencing(b *hostDependencies, sources *podSources) *podfence.Manager {
	cfg := b.fencingConfig
	cfg.Node = &fencingNode{
		name: a.cfg.NodeName, ownDirs: []string{a.cfg.podsDir(), a.cfg.KubeletPods}, client: a.cfg.Client, runtime: a.runtime,
		workers: a.workers, volumes: b.volumes, cgroups: b.cgroups, tree: b.cgroupTree, events: a.events,
		podsListed: sources.initialPodListReceived.Load, updateNode: a.node.Kick,
	}
	return podfence.New(cfg)
}

// fencingNode implements podfence.Node.
type fencingNode struct {
	name       string
	ownDirs    []string // see discard.ReadHost
	client     kubernetes.Interface
	runtime    *cri.Client
	workers    *podWorkers
	volumes    *volumes.Manager
	cgroups    podCgroups
	tree       cgroups.Tree
	events     *eventRecorder
	podsListed func() bool
	updateNode func()

	readySandboxes map[string]*runtimeapi.PodSandboxStatus // a cache by ID, for Snapshot
}

// Snapshot reads the host rather than the pods' specs, so that it also finds the pods that were force-deleted.
func (n *fencingNode) Snapshot(ctx context.Context) (podfence.Snapshot, error) {
	s := podfence.Snapshot{Pods: map[types.UID]podfence.Pod{}, Listed: n.podsListed()}
	for _, uid := range slices.Concat(n.cgroups.Pods(), n.volumes.Pods()) {
		s.Pods[uid] = podfence.Pod{}
	}
	hostPaths := map[types.UID][]string{}
	n.workers.forEach(func(w *worker) {
		var pod *v1.Pod
		var desired bool
		w.lock(func() { pod, desired = w.pod, w.stop == nil && !w.gone && !w.done.Load() })
		if _, onHost := s.Pods[w.UID()]; pod != nil && (desired || onHost) {
			hostPaths[pod.UID] = writableHostPaths(pod)
			s.Pods[pod.UID] = podfence.Pod{
				Class: n.classify(pod), Name: pod.Namespace + "/" + pod.Name, Desired: desired,
				Cgroup: n.tree.Pod(pod.UID, cri.QOS(pod)), HostNetwork: pod.Spec.HostNetwork,
			}
		}
	})
	if err := n.addSandboxes(ctx, s.Pods); err != nil {
		s.RuntimeError = fmt.Errorf("cannot read the pods' addresses from the container runtime: %w", err)
	}
	host, err := discard.ReadHost(n.ownDirs...)
	if err != nil {
		return s, err
	}
	s.Lingers = host.Lingers
	for uid, pod := range s.Pods {
		devices, err := n.volumes.BlockDevices(uid)
		movable, movableErr := n.movableVolumes(uid)
		pod.UnknownVolumes = errors.Join(err, movableErr) != nil && n.tree.FindPod(uid) != "" // Without a cgroup, the pod has mounted nothing.
		pod.Volumes = host.VolumesOf(string(uid), devices, movable...)
		if pod.UnknownVolumes && errors.Is(movableErr, volumes.ErrPublishedAsLink) {
			pod.Volumes = append(pod.Volumes, discard.Volume{Source: "a linked CSI volume", Unfilterable: true})
		}
		pod.SharedHostPath = pod.Class != nil && !pod.Class.Exempt && slices.ContainsFunc(hostPaths[uid], host.IsShared)
		if pod.Cgroup == "" {
			pod.Cgroup = n.tree.FindPod(uid)
		}
		s.Pods[uid] = pod
	}
	return s, nil
}

// movableVolumes names the CSI volumes that a replacement of the pod would use on another node.
func (n *fencingNode) movableVolumes(uid types.UID) (names []string, _ error) {
	all, err := n.volumes.LastingCSIVolumes(uid)
	for _, pv := range all {
		if !podclass.IsLocal(pv, n.name) {
			names = append(names, pv.Name)
		}
	}
	return names, err
}

func writableHostPaths(pod *v1.Pod) (paths []string) {
	for _, volume := range pod.Spec.Volumes {
		if volume.HostPath == nil {
			continue
		}
		for _, c := range pods.Containers(pod) {
			for _, mount := range c.VolumeMounts {
				if mount.Name == volume.Name && !mount.ReadOnly {
					paths = append(paths, filepath.Join(volume.HostPath.Path, mount.SubPath))
				}
			}
		}
	}
	return paths
}

func (n *fencingNode) classify(pod *v1.Pod) *podclass.Class {
	if pods.Static(pod) {
		return &podclass.Class{Exempt: true, Reason: podclass.StaticPod}
	}
	class := podclass.Classify(pod, func(_, claim string) *v1.PersistentVolume { return n.volumes.MountedVolume(pod, claim) })
	if class.Reason == podclass.StaticPod { // A pod of the API only claims to be static, so it needs an acknowledgement.
		class.Reason = podclass.NoController
	}
	return &class
}

// addSandboxes includes sandboxes that are not ready, because containers keep their network when the pause process dies.
func (n *fencingNode) addSandboxes(ctx context.Context, all map[types.UID]podfence.Pod) error {
	sandboxes, err := n.runtime.ListPodSandbox(ctx, nil)
	if err != nil {
		return err
	}
	cache := map[string]*runtimeapi.PodSandboxStatus{}
	for _, sandbox := range sandboxes {
		ref, ours := cri.RefOf(sandbox.Labels)
		pod, known := all[ref.UID]
		ready := sandbox.State == runtimeapi.PodSandboxState_SANDBOX_READY
		if !ours || !known && !ready {
			continue
		}
		status := n.readySandboxes[sandbox.Id]
		if status == nil || !ready {
			response, err := n.runtime.PodSandboxStatus(ctx, sandbox.Id, false)
			if err != nil && !cri.IsNotFound(err) {
				return err
			}
			status = response.GetStatus()
		}
		if ready {
			cache[sandbox.Id] = status
		}
		pod.Name = ref.Namespace + "/" + ref.Name
		pod.HostNetwork = pod.HostNetwork || status.GetLinux().GetNamespaces().GetOptions().GetNetwork() == runtimeapi.NamespaceMode_NODE
		for _, ip := range append([]*runtimeapi.PodIP{{Ip: status.GetNetwork().GetIp()}}, status.GetNetwork().GetAdditionalIps()...) {
			if address, err := netip.ParseAddr(ip.Ip); err == nil && !pod.HostNetwork {
				pod.Addresses = append(pod.Addresses, address)
			}
		}
		all[ref.UID] = pod
	}
	n.readySandboxes = cache
	return nil
}

func (n *fencingNode) CheckAssigned(ctx context.Context, pod *v1.Pod) error {
	return retryOnAuthorizationLag(ctx, func() error {
		current, err := n.client.CoreV1().Pods(pod.Namespace).Get(ctx, pod.Name, metav1.GetOptions{})
		if err == nil && (current.UID != pod.UID || current.Spec.NodeName != n.name || current.DeletionTimestamp != nil || pods.Terminal(current)) {
			return errors.New("the pod has been deleted or has ended")
		}
		return err
	})
}

func (n *fencingNode) Kill(uid types.UID) int { return n.tree.KillPod(uid) }

func (n *fencingNode) StopSandboxes(ctx context.Context, uid types.UID) error {
	if w := n.workers.get(uid); w != nil {
		w.lock(func() { w.known.Prepared = false })
	}
	if !slices.Contains(n.cgroups.Pods(), uid) {
		return nil // The pod has not run since the boot, so a broken runtime must not lead to another reset.
	}
	sandboxes, err := n.runtime.ListPodSandbox(ctx, &runtimeapi.PodSandboxFilter{LabelSelector: map[string]string{ktypes.KubernetesPodUIDLabel: string(uid)}})
	for _, sandbox := range sandboxes {
		if err := n.runtime.StopPodSandbox(ctx, sandbox.Id); err != nil && !cri.IsNotFound(err) {
			return fmt.Errorf("stop sandbox %s: %w", sandbox.Id, err)
		}
	}
	return err
}

func (n *fencingNode) ReleaseStorage(ctx context.Context, uids []types.UID) error {
	return n.volumes.ReleaseStorage(ctx, uids)
}

func (n *fencingNode) Changed() {
	n.workers.WakeAll()
	n.updateNode()
}

func (n *fencingNode) Event(eventType, reason, message string) {
	n.events.node(eventType, reason, message)
}
