package nodeagent

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	v1 "k8s.io/api/core/v1"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/nodeagent/cgroups"
	"github.com/tripod-cluster/tripod/nodeagent/images"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/parts"
	"github.com/tripod-cluster/tripod/nodeagent/providers"
	"github.com/tripod-cluster/tripod/nodeagent/volumes/kind"
)

// Network is what the agent must know of the pod network.
type Network interface {
	// Ready returns nil when pods that are not on the host's network can be
	// given an address, and otherwise what is missing.
	Ready() error
	// Withhold keeps new pods from these addresses, and from no others.
	Withhold(addrs []string) error
}

// Config is what an Agent needs. Zero values of optional fields take the
// default named with them.
type Config struct {
	NodeName string                        // required: the Node object's name
	Client   kubernetes.Interface          // required: acts as system:node:NodeName
	NodeIPs  []netip.Addr                  // required: addresses of this host, the first is its primary one
	Services coreinformers.ServiceInformer // required: of all namespaces; the caller starts it

	CRIEndpoint  string // default unix:///run/containerd/containerd.sock
	RootDir      string // default /var/lib/noded; pods are in RootDir/pods
	ImagesDir    string // default RootDir/images: archives dropped here are imported
	SystemImages string // default /usr/share/noded/images: archives that ship with the package
	PodLogsDir   string // default /var/log/pods
	LogLinksDir  string // default /var/log/containers
	CgroupDriver string // "auto" (default), "cgroupfs" or "systemd"; must agree with containerd's SystemdCgroup
	SandboxImage string // default tripod.local/pause:1

	Capacity       v1.ResourceList // overrides what is measured: cpu, memory, pods, ephemeral-storage
	SystemReserved v1.ResourceList // taken from capacity to give allocatable
	EvictionHard   node.Thresholds // what must be left of resources
	Eviction       node.Eviction
	// SoftEvictionGrace is the most that a pod is given to end when a soft threshold ends it.
	SoftEvictionGrace time.Duration
	PodPIDs           int64   // most processes and threads of one pod; 0: any number
	ProtectMemory     bool    // see cri.Host
	ThrottleMemory    float64 // likewise
	LimitedSwap       bool    // Burstable containers share the host's swap, where its kernel can limit that
	SeccompDefault    bool    // containers without a profile have the runtime's
	IDsPerPod         int64   // in a user namespace; default userns.Unit

	Providers []*providers.Provider // of registries' logins

	RestoredDigest images.RestoredDigestFunc // may be nil
	ImageGC        images.GCPolicy

	StaticPods  string // their directory; "": none
	Remember    Remember
	LocalDriver string // the CSI driver whose volumes no other host can have

	NodeLabels map[string]string
	NodeTaints []v1.Taint // set only when the Node is first registered

	ClusterDomain string   // default cluster.local
	ClusterDNS    []string // may be empty: ClusterFirst pods then use the host's resolvers
	ResolvConf    string   // default /etc/resolv.conf, or systemd-resolved's own file where that is a stub

	DaemonPort   int32         // default 10250: the port of the node's API, told in the Node's status
	SyncInterval time.Duration // default 1 s: how often static pods are looked for, and CRI is listed where it tells of no ends
	Sysctls      []string      // that pods may set beside the safe ones: see unmet.AllowSysctls
	MaxPods      int           // default 110, unless Capacity has pods

	DefaultSysctls  map[string]string // see cri.SandboxOptions
	MaxRestartDelay time.Duration     // the longest crash back-off of a container; default and maximum 5 minutes
	NoCPUQuota      bool              // CPU limits are not enforced
	CPUQuotaPeriod  time.Duration     // over which they are enforced; default 100 ms

	ContainerLogMaxSize  int64 // bytes at which a container's log is rotated; default 10 MiB
	ContainerLogMaxFiles int   // log files per container, including the current one; default 5, at least 2
	// EndedLogs, if it is set, keeps the logs of removed containers.
	EndedLogs EndedLogs

	// Now is the cluster's time, for what is told to the API and read from it. It may jump. Default time.Now.
	Now func() time.Time

	Parts   []parts.Part // what containers get beside their volumes
	Volumes []kind.Kind  // kinds of volumes beside those that the agent has itself
	// KubeletPods is where add-ons look for the volumes of pods, /var/lib/kubelet/pods; empty: they are not shown.
	KubeletPods string
	// VolumesInUse are the attached volumes that must not be detached from this node; nil: there are none.
	VolumesInUse func() ([]v1.UniqueVolumeName, error)

	// HeartbeatClient is used for the Node and its Lease. It should have a rate limiter of its own. Default Client.
	HeartbeatClient kubernetes.Interface
	// LeaseRenewed, if set, is called with the Lease's resource version after each renewal. It must not block.
	LeaseRenewed func(resourceVersion string)
	// PoliciesPossible reports whether the cluster may have network policies, which need a new pod's IP without delay.
	// If it is nil, the agent assumes so.
	PoliciesPossible func() bool
	// RootCA, if set, returns the cluster's CA bundle in PEM, or "" if it is unknown. A copy of the ConfigMap
	// kube-root-ca.crt is read again after 30 minutes if it has this bundle, and otherwise at the next refresh.
	RootCA func() string
	// RootCAPollInterval, if set, can lengthen the time between reads of the ConfigMap kube-root-ca.crt for running pods.
	RootCAPollInterval func() time.Duration

	Network    Network // optional: nil means the network needs no word from outside
	Logger     *slog.Logger
	Registerer prometheus.Registerer // optional
}

func (c Config) withDefaults() (Config, error) {
	if c.NodeName == "" {
		return c, errors.New("node agent: NodeName is empty: set nodeName in the configuration")
	}
	if c.Client == nil {
		return c, errors.New("node agent: no Kubernetes client given")
	}
	if c.Services == nil {
		return c, errors.New("node agent: no informer of Services given")
	}
	if len(c.NodeIPs) == 0 {
		return c, fmt.Errorf("node agent: no address known for node %s: set nodeIP in the configuration", c.NodeName)
	}
	def := func(s *string, v string) {
		if *s == "" {
			*s = v
		}
	}
	def(&c.CRIEndpoint, "unix:///run/containerd/containerd.sock")
	def(&c.RootDir, "/var/lib/noded")
	def(&c.ImagesDir, c.RootDir+"/images")
	def(&c.SystemImages, "/usr/share/noded/images")
	def(&c.PodLogsDir, DefaultPodLogsDir)
	def(&c.LogLinksDir, "/var/log/containers")
	def(&c.CgroupDriver, "auto")
	def(&c.SandboxImage, "tripod.local/pause:1")
	def(&c.ClusterDomain, "cluster.local")
	c.Eviction.EndedLogs = c.EndedLogs
	if c.DefaultSysctls == nil {
		c.DefaultSysctls = map[string]string{}
	}
	if c.DaemonPort == 0 {
		c.DaemonPort = 10250
	}
	if c.SyncInterval <= 0 {
		c.SyncInterval = time.Second
	}
	if c.MaxPods <= 0 {
		c.MaxPods = 110
	}
	if c.HeartbeatClient == nil {
		c.HeartbeatClient = c.Client
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	switch c.CgroupDriver {
	case "auto", "cgroupfs", "systemd":
	default:
		return c, fmt.Errorf("node agent: cgroup driver %q is not known: use auto, cgroupfs or systemd", c.CgroupDriver)
	}
	return c, nil
}

// CgroupDriver is the one that is configured, or fits the host.
func (a *Agent) CgroupDriver() cgroups.Driver {
	if a.cfg.CgroupDriver == "auto" {
		return cgroups.Detect()
	}
	return cgroups.Driver(a.cfg.CgroupDriver)
}

// PodLogsDir has the logs of the containers.
func (a *Agent) PodLogsDir() string { return a.cfg.PodLogsDir }

// Patient says whether the node renews its Lease half as often, since the control plane is known to wait long enough.
func (a *Agent) Patient() bool { return a.node.Patient() }

// HeartbeatProblem returns an error once the node's Lease has expired because it cannot be renewed.
func (a *Agent) HeartbeatProblem() error { return a.node.HeartbeatProblem() }

// CapacityChange names the resources of the host that have changed since the start. It returns "" if there are none.
func (a *Agent) CapacityChange() string { return a.node.CapacityChange() }
