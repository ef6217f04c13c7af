package daemon

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	v1 "k8s.io/api/core/v1"
	"k8s.io/component-base/version"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/announce/services"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/guard"
	"github.com/tripod-cluster/tripod/features/fencing/failuredetector"
	networksnode "github.com/tripod-cluster/tripod/features/networks/node"
	readdressnode "github.com/tripod-cluster/tripod/features/readdress/node"
	"github.com/tripod-cluster/tripod/features/security/node/certs"
	supplynode "github.com/tripod-cluster/tripod/features/supply/node"
	"github.com/tripod-cluster/tripod/internal/kube/kubenode"
	"github.com/tripod-cluster/tripod/nodeagent"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
	"github.com/tripod-cluster/tripod/nodeagent/network"
)

// StatusSocket is the Unix socket on which noded serves its status. Only root can connect.
const StatusSocket = "/run/noded/status.sock"

// Status describes the state and health of a node. An empty problem field means that the component is healthy.
type Status struct {
	Running        bool              `json:"running"`
	Joined         bool              `json:"joined"`
	Version        string            `json:"version"`
	Node           string            `json:"node"`
	IP             string            `json:"ip,omitempty"`
	IPs            []netip.Addr      `json:"ips,omitempty"`
	Networks       networks.Networks `json:"networks,omitzero"`
	Peer           string            `json:"apiPeer,omitempty"`
	Peers          []string          `json:"apiPeers,omitempty"`
	Ready          string            `json:"ready"` // the Node's Ready condition, as the cluster has it
	PodCIDR        string            `json:"podCIDR,omitempty"`
	PodCIDRs       []string          `json:"podCIDRs,omitempty"`
	Pods           int               `json:"pods"`
	PodsRunning    int               `json:"podsRunning"`
	SyncLoop       string            `json:"syncLoopProblem,omitempty"`
	Network        string            `json:"networkProblem,omitempty"`
	Others         []string          `json:"othersInTheWay,omitempty"` // conflicts on the host that block pod traffic, such as other programs' rules
	Runtime        string            `json:"runtime,omitempty"`
	Swaps          []string          `json:"swaps,omitempty"` // active swap devices and files
	RuntimeProblem string            `json:"runtimeProblem,omitempty"`
	ProxyMode      string            `json:"proxyMode,omitempty"`
	Services       int               `json:"services"`
	ServicesBad    int               `json:"servicesInError"`
	Proxy          string            `json:"proxyProblem,omitempty"`
	DNS            string            `json:"dnsProblem,omitempty"`
	Supply         string            `json:"supplyProblem,omitempty"`
	Balancers      []netip.Addr      `json:"loadBalancerAddresses,omitempty"` // the LoadBalancer IPs that this node holds
	Balancing      string            `json:"loadBalancerProblem,omitempty"`
	Silent         []string          `json:"silentHosts,omitempty"` // nodes that do not answer this node's probes
	Policies       guard.Status      `json:"networkPolicies"`
	Pools          []disks.Pool      `json:"pools,omitempty"`
	Missing        []string          `json:"volumesMissing,omitempty"` // missing volumes that pods are waiting for, with advice
	Pressures      []string          `json:"pressures,omitempty"`      // node pressure conditions, with the free amounts
	Static         []string          `json:"staticPodProblems,omitempty"`
	Unstages       []string          `json:"unstageProblems,omitempty"`
	Archives       []string          `json:"imageArchiveProblems,omitempty"`
	Alone          int               `json:"podsFromMemory,omitempty"`       // number of pods running from the local checkpoint
	Absent         string            `json:"registrationProblem,omitempty"`  // why the Node is not registered
	Heartbeat      string            `json:"heartbeatProblem,omitempty"`     // why the Lease is not renewed
	Configuration  string            `json:"configurationProblem,omitempty"` // why the next start could not use the file
	Doubts         string            `json:"configurationDoubts,omitempty"`  // settings that this node cannot apply
	Changed        []string          `json:"configurationChanged,omitempty"` // keys whose value in the file is not in effect yet
	ClientCert     time.Time         `json:"clientCertificateExpires"`
	ServingCert    time.Time         `json:"servingCertificateExpires"`

	Routers []services.Session `json:"bgpSessions,omitempty"`
	Routing string             `json:"bgpProblem,omitempty"`

	Sandbox        string        `json:"sandboxProblem,omitempty"`      // why containerd cannot start any pod
	SandboxPending bool          `json:"sandboxImagePending,omitempty"` // a running import or pull may resolve Sandbox
	Reachability   *Reachability `json:"reachability,omitempty"`        // nil if no peer has checked
	Warnings       []string      `json:"warnings,omitempty"`            // host settings that may break some pods; they are not among Problems

	// SandboxFailures does not stop an upgrade or a join, because invalid pods can cause it.
	SandboxFailures string `json:"sandboxFailures,omitempty"`

	Fencing []string `json:"fencingProblems,omitempty"`
	// FrozenPods counts the pods that are frozen because the fencing lease has expired.
	FrozenPods int `json:"frozenPods,omitempty"`

	// Health lists all warnings, including those that other fields describe.
	Health []health.Warning `json:"health"`
}

// Problems lists the node's problems.
func (s Status) Problems() []string {
	return health.Messages(health.Problems(s.Health))
}

// statusCollector reads the components that Status describes.
type statusCollector struct {
	node            *feature.Node
	validator       configValidator
	certs           *certs.Manager
	networks        *networksnode.Manager
	addresses       *readdressnode.Manager
	supply          *supplynode.Manager
	agent           *nodeagent.Agent
	podNetwork      *network.Network
	failureDetector *failuredetector.Detector
	policy          networkPolicyGate
	dataplane       *dataplane.Dataplane
	loadBalancers   *loadBalancers
	dns             *clusterdns.Server // nil if another server provides cluster DNS
	storage         storage
	csi             *csiDrivers
}

// status collects the state of every component, without network requests.
func (sc statusCollector) status() Status {
	text := func(err error) string {
		if err == nil {
			return ""
		}
		return err.Error()
	}
	s := Status{Running: true, Joined: true, Swaps: bootstrap.Swaps(), Version: version.Get().GitVersion, Node: sc.node.Name, IP: sc.addresses.IPs[0].String(), IPs: sc.addresses.IPs, Networks: sc.networks.Active,
		Peer: sc.node.Peers.Current(), Peers: sc.node.Peers.Candidates(), Ready: "Unknown",
		SyncLoop: text(sc.agent.Healthy()), Network: text(sc.podNetwork.Ready()), Others: sc.podNetwork.Hints(), Proxy: text(sc.dataplane.Healthy()), ProxyMode: sc.dataplane.Mode(),
		Pools: sc.storage.driver.Pools(context.Background()).Pools, ClientCert: sc.certs.Client.Expiry(), ServingCert: sc.certs.Serving.Expiry()}
	s.Others = slices.Concat(sc.networks.Conflicts(sc.addresses.IPs), s.Others)
	s.Silent, s.Supply = sc.failureDetector.Silent(), sc.supply.Problem()
	s.Missing = sc.storage.driver.Missing(func(handle string) bool { return sc.csi.volumes.IsNeeded(disks.Driver, handle) })
	s.Unstages = sc.csi.volumes.BlockedUnstages()
	s.Policies = sc.policy.enforcer.Status()
	s.Fencing, s.FrozenPods = sc.agent.FencingProblems(), sc.agent.FrozenPods()
	s.Pressures, s.Absent = sc.agent.Pressures(), text(sc.agent.RegistrationError())
	s.Heartbeat, s.Archives = text(sc.agent.HeartbeatProblem()), sc.agent.ImageProblems()
	s.Static, s.Alone = sc.agent.StaticProblems(), sc.agent.OfflinePodCount()
	changed, warnings, err := sc.validator.checkConfigForNextStart()
	s.Changed, s.Doubts, s.Configuration = changed, text(warnings), text(err)
	s.Balancers, s.Balancing = sc.loadBalancers.l2Announcer.Addresses(), text(sc.loadBalancers.l2Announcer.Healthy())
	s.Routers, s.Routing = sc.loadBalancers.bgp.Sessions(), strings.ReplaceAll(text(sc.loadBalancers.bgp.Healthy()), "\n", "; ")
	if sc.dns != nil {
		s.DNS = text(sc.dns.Healthy())
	}
	if n, err := sc.node.Object(); err == nil {
		s.PodCIDR, s.PodCIDRs = n.Spec.PodCIDR, n.Spec.PodCIDRs
		if c := kubenode.ReadyCondition(n); c.Type != "" {
			s.Ready = string(c.Status)
			if c.Status != v1.ConditionTrue {
				s.Ready += " (" + c.Reason + ": " + c.Message + ")"
			}
		}
		s.Runtime = n.Status.NodeInfo.ContainerRuntimeVersion
	}
	for _, p := range sc.agent.Pods().AllPods() {
		s.Pods++
		if p.Status.Phase == v1.PodRunning {
			s.PodsRunning++
		}
	}
	for _, sv := range sc.dataplane.Status() {
		s.Services++
		if sv.State == dataplane.Error {
			s.ServicesBad++
		}
	}
	return s
}

// FormatTime formats t in UTC for display. The zero time becomes "-".
func FormatTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02 15:04 MST")
}
