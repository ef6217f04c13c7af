package nodeagent

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	v1 "k8s.io/api/core/v1"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/internal/host/containerdinfo"
	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/internal/evictor"
	"github.com/tripod-cluster/tripod/nodeagent/internal/mirrorpods"
	"github.com/tripod-cluster/tripod/nodeagent/internal/nodeshutdown"
	"github.com/tripod-cluster/tripod/nodeagent/internal/podfence"
	"github.com/tripod-cluster/tripod/nodeagent/internal/sandboxcheck"
	"github.com/tripod-cluster/tripod/nodeagent/internal/volumestats"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/probes"
	"github.com/tripod-cluster/tripod/nodeagent/static"
	"github.com/tripod-cluster/tripod/nodeagent/status"
	"github.com/tripod-cluster/tripod/nodeagent/unmet"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
	"github.com/tripod-cluster/tripod/nodeagent/volumes"
)

// hostDependencies holds the host facilities that several components share. Only the wiring uses this type.
type hostDependencies struct {
	cgroups         podCgroups
	cgroupTree      cgroups.Tree
	volumes         *volumes.Manager   // also owns the pod directories
	volumeStats     *volumestats.Cache // set by wire
	parts           parts.List         // volumes, followed by Config.Parts
	network         *podNetwork
	metrics         *metrics
	host            cri.Host
	appArmorEnabled bool
	sysctls         unmet.Sysctls
	fencingConfig   podfence.Config // without Node
}

// podsDir returns the directory that has one subdirectory per pod.
func (c Config) podsDir() string { return filepath.Join(c.RootDir, "pods") }

// newUnwiredAgent does the part of New that inspects the host and can fail. The agent is usable after wire, which creates
// the components that the callbacks here refer to.
func newUnwiredAgent(cfg Config) (*Agent, *hostDependencies, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, nil, err
	}
	a, b := &Agent{cfg: cfg}, &hostDependencies{metrics: newMetrics(), fencingConfig: hostFencingConfig(cfg)}
	if a.runtime, err = cri.Dial(cfg.CRIEndpoint, b.metrics.countCalls()); err != nil {
		return nil, nil, fmt.Errorf("node agent: %w", err)
	}
	groups, err := cgroups.New(a.CgroupDriver())
	if err != nil {
		return nil, nil, fmt.Errorf("node agent: %w", err)
	}
	b.cgroups, b.cgroupTree = timedCgroups{groups, b.metrics}, groups.Tree()
	b.volumes = a.newVolumeManager()
	b.parts = append(parts.List{b.volumes}, cfg.Parts...)
	b.network = &podNetwork{
		cni: cfg.Network, nodeIPs: cfg.NodeIPs, clusterDNS: cfg.ClusterDNS, clusterDomain: cfg.ClusterDomain,
		resolvConf: cfg.ResolvConf, podDir: b.volumes.PodDir, log: cfg.Logger,
	}
	a.status = status.NewManager(cfg.Client, cfg.Logger, func(p *v1.Pod) { a.workers.onStatusResponse(p) })
	if a.node, err = node.New(node.Config{
		Name: cfg.NodeName, Client: cfg.HeartbeatClient, LeaseRenewed: cfg.LeaseRenewed, IPs: func() []netip.Addr { return cfg.NodeIPs },
		Capacity: cfg.Capacity, Reserved: cfg.SystemReserved, EvictionHard: cfg.EvictionHard,
		Eviction: cfg.Eviction, PodsMemory: groups.AllWorkingSet, PodsPIDs: groups.AllTasks,
		Labels: cfg.NodeLabels, Taints: cfg.NodeTaints, MaxPods: cfg.MaxPods, DaemonPort: cfg.DaemonPort, RootDir: cfg.RootDir,
		Runtime: a.runtime, Health: a.canStartPods, Network: b.network.ready,
		Sandboxes:    func() error { return a.checkSandboxes(context.Background()) },
		VolumesInUse: cfg.VolumesInUse, Offer: b.parts.Offer, Offered: b.parts.Offered, Log: cfg.Logger,
		Event: func(kind, reason, message string) { a.events.node(kind, reason, message) },
	}); err != nil {
		return nil, nil, fmt.Errorf("node agent: %w", err)
	}
	a.events = &eventRecorder{
		client: cfg.Client, nodeName: cfg.NodeName, nodeRef: a.node.Ref,
		mirrorOf: func(uid types.UID) *v1.Pod { return a.mirrors.Get(uid) },
	}
	memory := a.node.Capacity()[v1.ResourceMemory]
	b.host = cri.Host{
		Memory: memory.Value(), HugePages: cgroups.HugePages(), V2: groups.V2(), PodPIDs: cfg.PodPIDs,
		Protect: cfg.ProtectMemory, Throttle: cfg.ThrottleMemory, SeccompDefault: cfg.SeccompDefault,
		NoCPUQuota: cfg.NoCPUQuota, QuotaPeriod: cfg.CPUQuotaPeriod.Microseconds(),
	}
	if b.host.LimitsSwap = cgroups.LimitsSwap(); b.host.LimitsSwap && cfg.LimitedSwap {
		b.host.Swap = node.Swap()
	}
	_, err = os.Stat("/sys/kernel/security/apparmor/profiles")
	b.appArmorEnabled = err == nil
	if b.sysctls, err = unmet.AllowSysctls(cfg.Sysctls); err != nil {
		return nil, nil, fmt.Errorf("node agent: %w", err)
	}
	return a, b, nil
}

func (a *Agent) newVolumeManager() *volumes.Manager {
	cfg := a.cfg
	facts := func(p *v1.Pod) env.Facts { return a.env.facts(p) }
	m := volumes.New(cfg.podsDir(), cfg.Client, images.NewMounter(a.runtime, a.runtime.Conn()), facts, cfg.Logger, cfg.Volumes...)
	m.GoBy(cfg.Now)
	m.Alone = checkpoint.Offline
	m.KubeletPods = cfg.KubeletPods
	m.Warn = a.Warn
	m.Note = func(about apiruntime.Object, reason, message string) {
		a.events.recorder.Event(about, v1.EventTypeNormal, reason, message)
	}
	return m
}

// wire creates the agent's components and connects them. Each step uses only the components of earlier steps.
func (a *Agent) wire(b *hostDependencies) {
	if a.cfg.EndedLogs == nil {
		a.cfg.EndedLogs = noEndedLogs{}
	}
	cfg := a.cfg
	a.workers = newPodWorkers(newAllocations(b.volumes.PodDir, cfg.Logger), a.events, cfg.Logger)
	a.probes = &probes.Manager{Exec: a.runtime, Changed: a.workers.wake, Report: a.events.probed}
	a.logs = &containerLogs{podLogsDir: cfg.PodLogsDir, logLinksDir: cfg.LogLinksDir, runtime: a.runtime, log: cfg.Logger, ended: cfg.EndedLogs,
		maxSize: cmp.Or(cfg.ContainerLogMaxSize, maxLogSize), maxFiles: max(cmp.Or(cfg.ContainerLogMaxFiles, maxLogFiles), 2)}
	b.volumeStats = volumestats.New(b.volumes, a.workers.Active, cfg.Logger)
	a.view = &podView{runtime: a.runtime, pods: a.workers.pods, workers: a.workers, probes: a.probes, meter: a.newMeter(b)}

	checkpoints := &checkpoint.Store{Policy: checkpoint.Policy(cfg.Remember), NodeName: cfg.NodeName, Dirs: b.volumes, Logger: cfg.Logger}
	sources := a.wireSources(b, checkpoints)
	a.env = &envResolver{
		nodeName: cfg.NodeName, client: cfg.Client, services: cfg.Services, objectCache: sources.objectCache, checkpoints: checkpoints,
		hostIPs: b.network.hostIPs, allocatable: a.node.Allocatable, podDir: b.volumes.PodDir,
		activePods: a.workers.Active, initialPodListReceived: sources.initialPodListReceived.Load,
	}
	a.images = a.newImageManager(b, sources.objectCache)
	a.evictions = evictor.New(evictor.Config{
		Pods: a.workers, Node: a.node, Cgroups: b.cgroups, Runtime: a.runtime, Volumes: b.volumeStats,
		PodDir: b.volumes.PodDir, PodLogsDir: cfg.PodLogsDir, GracePeriod: grace, SoftEvictionGrace: cfg.SoftEvictionGrace,
		RemoveUnusedImages: a.images.removeAllUnused, NodeEvent: a.events.node, Evictions: b.metrics.evictions, Logger: cfg.Logger,
		ReleaseEndedLogs: cfg.EndedLogs.Release,
	})
	checkpointLoaded := time.Now().Add(offlineStartDelay + time.Second)
	a.shutdown = nodeshutdown.New(nodeshutdown.Config{
		PodsKnown:  func() bool { return sources.initialPodListReceived.Load() || time.Now().After(checkpointLoaded) },
		EachWorker: func(f func(nodeshutdown.Worker)) { a.workers.forEach(func(w *worker) { f(w) }) },
		Pod:        a.workers.pods.get, SetNotReady: a.node.SetNotReady, FlushStatus: a.status.Flush, NodeEvent: a.events.node, Logger: cfg.Logger,
	})
	a.loop = a.newSyncLoop(b, sources)
	a.workers.deps = a.newWorkerDeps(b, sources, checkpoints)
	a.sandboxProber = &sandboxcheck.Prober{
		Runtime: a.runtime, SystemdCgroups: a.CgroupDriver() == cgroups.Systemd, Pods: &a.workers.deps.sandboxFailures, OnChange: a.node.Kick,
	}
	b.metrics.register(cfg.Registerer, cfg.NodeName, a.workers, a.loop, append(a.fencing.Metrics(), b.volumeStats, a.node.Metrics(), b.volumes.Metrics())...)
}

// wireSources creates the three pod sources, admission and the mirror pod manager.
func (a *Agent) wireSources(b *hostDependencies, checkpoints *checkpoint.Store) *podSources {
	cfg := a.cfg
	sources := &podSources{
		workers: a.workers, pods: a.workers.pods, objectCache: newObjects(cfg.Client, cfg.isCurrentRootCA), events: a.events,
		outcomes:      &outcomeStore{dir: filepath.Join(cfg.RootDir, OutcomesDir), maxRecords: maxPodOutcomeRecords},
		terminations:  &terminationStore{dir: cfg.podsDir()},
		releasePodIPs: func() { b.network.reservePodIPs(nil) },
	}
	sources.admitter = &admitter{
		nodeName: cfg.NodeName, client: cfg.Client, node: a.node, workers: a.workers, allocations: a.workers.allocations,
		parts: b.parts, initialPodListReceived: sources.initialPodListReceived.Load, events: a.events, log: cfg.Logger,
		features: &featureChecker{appArmorEnabled: b.appArmorEnabled, sysctls: b.sysctls, runtime: a.runtime, node: a.node, events: a.events},
	}
	a.mirrors = mirrorpods.New(mirrorpods.Config{
		Client: cfg.Client, Status: a.status, Node: a.node.Node, Pod: a.workers.pods.get, Pods: a.workers.pods.all,
		Desired: a.workers.isDesired, PodsListed: sources.initialPodListReceived.Load, Logger: cfg.Logger,
	})
	a.fencing = a.newFencing(b, sources)
	a.probes.Interrupted = a.fencing.Interrupted
	b.volumes.BeforeWrite = a.exemptWhileMounting
	a.watch = &apiWatch{
		nodeName: cfg.NodeName, client: cfg.Client, sources: sources, mirrorPods: a.mirrors, node: a.node,
		pods: a.workers.pods, status: a.status, observeNode: a.fencing.ObserveNode, log: cfg.Logger,
	}
	a.statics = &staticSource{dir: static.Dir{Path: cfg.StaticPods, Node: cfg.NodeName}, sources: sources, events: a.events, log: cfg.Logger}
	a.offline = &offlineSource{
		checkpoints: checkpoints, sources: sources, network: b.network, volumes: b.volumes, localVolumeDriver: cfg.LocalDriver,
		sandboxID: a.view.SandboxID, log: cfg.Logger,
	}
	return sources
}

func (a *Agent) newImageManager(b *hostDependencies, secrets *objects) *imageManager {
	cfg := a.cfg
	importer := &images.Importer{
		Dirs: []string{cfg.SystemImages, cfg.ImagesDir}, StateFile: filepath.Join(cfg.RootDir, "imported-images.json"),
		Images: a.runtime, Log: cfg.Logger, Pin: images.NewPinner(a.runtime, a.runtime.Conn()).Pin,
		Imported: a.imported, Failed: a.events.importFailed,
	}
	puller := &images.Puller{
		Images: a.runtime, Pulled: images.OpenPullRecords(filepath.Join(cfg.RootDir, "pulled-images.json"), cfg.Logger),
		Imported: importer.Holds, Logins: "/var/lib/kubelet/config.json", Providers: cfg.Providers, RestoredDigest: cfg.RestoredDigest,
	}
	settings := &containerdinfo.Reader{Client: a.runtime, Endpoint: cfg.CRIEndpoint}
	sandboxes := sandboxcheck.New(sandboxcheck.Config{
		Runtime: a.runtime, Settings: settings.Read, CgroupDriver: string(a.CgroupDriver()), SandboxImage: cfg.SandboxImage,
		ArchivesImported: importer.FirstScan(), OnChange: a.node.Kick,
	})
	return &imageManager{
		runtimeSettings: settings, sandboxChecker: sandboxes,
		importer: importer, puller: puller, garbageCollector: &images.Collector{Images: a.runtime, Policy: cfg.ImageGC, VolumeSpace: cfg.Eviction.VolumeSpace, TrashSpace: cfg.Eviction.BytesInTrash},
		runtime: a.runtime, events: a.events, log: cfg.Logger, client: cfg.Client, secretCache: secrets, tokens: b.volumes.Tokens(),
		sandboxImage: cfg.SandboxImage, volumeImages: b.parts.UsedImages, allPods: a.workers.pods.all, activePods: a.workers.Active,
	}
}

func (a *Agent) newSyncLoop(b *hostDependencies, sources *podSources) *syncLoop {
	cfg := a.cfg
	return &syncLoop{
		statics: a.statics, sources: sources, workers: a.workers, admitter: sources.admitter,
		syncMirrors: a.mirrors.Trigger, syncInterval: cfg.SyncInterval,
		qos: &qosCgroups{host: b.host, cgroups: b.cgroups, node: a.node, workers: a.workers, log: cfg.Logger},
		lister: &lister{
			runtime: a.runtime, endpoint: cfg.CRIEndpoint, exits: newExitWatcher(), workers: a.workers, parts: b.parts, cgroups: b.cgroups, podsWithLogs: cfg.EndedLogs.Pods,
			podsListed: sources.initialPodListReceived.Load, updateNode: a.node.Kick, syncInterval: cfg.SyncInterval, metrics: b.metrics, log: cfg.Logger,
		},
	}
}

func (a *Agent) newWorkerDeps(b *hostDependencies, sources *podSources, checkpoints *checkpoint.Store) *workerDeps {
	cfg := a.cfg
	return &workerDeps{
		runtime: a.runtime, sandboxCreationLimiter: newCreationLimiter(), containerCreationLimiter: newCreationLimiter(), teardownLimiter: newTeardownLimiter(),
		cgroups: b.cgroups, parts: b.parts, volumes: b.volumes, images: a.images, env: a.env, network: b.network, logs: a.logs, probes: a.probes,
		userNamespaceRanges: &userns.Ranges{Pods: cfg.podsDir(), Etc: "/etc", PerPod: max(cfg.IDsPerPod, userns.Unit)},
		limits:              &limitCalculator{host: b.host, hasExclusiveCPUs: b.parts.Exclusive},
		security:            &securityProfiles{seccompRoot: filepath.Join(cfg.RootDir, "seccomp"), kubeletPods: cfg.KubeletPods, apparmor: b.appArmorEnabled},
		defaultSysctls:      cfg.DefaultSysctls,
		maxRestartDelay:     cfg.MaxRestartDelay,

		podWithAllocatedResources: sources.admitter.granted, checkFeatures: sources.admitter.features.checkPodFeaturesSupported,
		shuttingDown: a.shutdown.InProgress, diskPressure: a.evictions.DiskPressure, fencing: a.fencing,
		predecessors: &predecessorFinder{runtime: a.runtime, workers: a.workers, isGoneFromInformer: a.watch.isGoneFromInformer, mountedClaims: b.volumes.MountedClaims},

		allocations: a.workers.allocations, checkpoints: checkpoints, outcomes: sources.outcomes, terminations: sources.terminations,

		status: &statusReporter{pods: a.workers.pods, statusManager: a.status, syncMirrorPods: a.mirrors.Trigger, needsIPEarly: cfg.needsIPEarly, metrics: b.metrics},
		onWake: func() { a.workers.wokenSinceQoSUpdate.Store(true) },
		events: a.events, metrics: b.metrics, log: cfg.Logger, now: cfg.Now,
	}
}
