// Package nodesettings has the section `nodes` of the site file: keys of noded.yaml that are equal on all nodes, or on
// those with certain labels. The defaults and the validation are those of nodeagent/config.
//
// Every node receives the whole section, and a node can set most labels on itself. No key may therefore hold a secret.
package nodesettings

import "github.com/tripod-cluster/tripod/nodeagent/config"

// Site is the section `nodes`. Its JSON form is the value of siteconfig.NodesKey.
type Site struct {
	// Settings apply to every node whose noded.yaml does not have the key.
	Settings Settings `json:"settings,omitzero"`
	// Overrides replace settings on the nodes with certain labels, and a later one wins over an earlier one.
	Overrides []Override `json:"overrides,omitempty"`
}

// Override has the settings of a group of nodes.
type Override struct {
	// Labels selects the nodes that have all of these labels with these values.
	Labels map[string]string `json:"labels"`
	// Settings replace the whole value of each key that they have.
	Settings Settings `json:"settings"`
}

// Settings has those keys of config.Config that a site can set. A nil field is an omitted key.
type Settings struct {
	// MaxPods is the maximum number of pods on a node.
	MaxPods *int `json:"maxPods,omitzero"`
	// PodPidsLimit is the maximum number of processes and threads per pod, where 0 means no limit and -1 follows the security profile.
	PodPidsLimit *int `json:"podPidsLimit,omitzero"`
	// SystemReserved has the cpu, memory, ephemeral-storage and pid that are reserved for the host.
	SystemReserved map[string]config.Value `json:"systemReserved,omitzero"`
	// CPUCFSQuota enforces the CPU limits of containers.
	CPUCFSQuota *bool `json:"cpuCFSQuota,omitzero"`

	// EvictionHard has the amount that must stay available for each eviction signal.
	EvictionHard map[string]config.Value `json:"evictionHard,omitzero"`
	// EvictionSoft has the thresholds that evict pods only after a grace period.
	EvictionSoft map[string]config.Value `json:"evictionSoft,omitzero"`
	// EvictionSoftGracePeriod has the grace period of each soft threshold, and is written together with evictionSoft.
	EvictionSoftGracePeriod map[string]config.Value `json:"evictionSoftGracePeriod,omitzero"`
	// EvictionMaxPodGracePeriod is the longest termination grace period after a soft eviction, in seconds.
	EvictionMaxPodGracePeriod *int `json:"evictionMaxPodGracePeriod,omitzero"`
	// EvictionMinimumReclaim has the amount to reclaim beyond a threshold before evictions stop.
	EvictionMinimumReclaim map[string]config.Value `json:"evictionMinimumReclaim,omitzero"`
	// EvictionPressureTransitionPeriod is the time without resource pressure before a node accepts new pods again.
	EvictionPressureTransitionPeriod *config.Value `json:"evictionPressureTransitionPeriod,omitzero"`

	// MemoryReservationPolicy is None, or TieredReservation to protect the memory that pods request from reclaim.
	MemoryReservationPolicy *string `json:"memoryReservationPolicy,omitzero" enum:"None,TieredReservation"`
	// MemoryThrottlingFactor throttles a container at that fraction of the range from its memory request to its limit, unless it is 0.
	MemoryThrottlingFactor *config.Value `json:"memoryThrottlingFactor,omitzero"`
	// MemorySwap says whether pods may use swap.
	MemorySwap MemorySwap `json:"memorySwap,omitzero"`

	// ContainerLogMaxSize is the size at which a container's log is rotated.
	ContainerLogMaxSize *config.Value `json:"containerLogMaxSize,omitzero"`
	// ContainerLogMaxFiles is the number of log files per container, including the current one.
	ContainerLogMaxFiles *int `json:"containerLogMaxFiles,omitzero"`
	// ContainerLogSyslog is the syslog server to which container logs are forwarded, as udp://HOST, tcp://HOST or tls://HOST with an optional port.
	ContainerLogSyslog *string `json:"containerLogSyslog,omitzero"`
	// ContainerLogSyslogCA has the PEM certificates that verify a tls:// server instead of the host's CAs.
	ContainerLogSyslogCA *string `json:"containerLogSyslogCA,omitzero"`
	// EndedContainerLogMaxAge is how long a node keeps the logs of ended containers.
	EndedContainerLogMaxAge *config.Value `json:"endedContainerLogMaxAge,omitzero"`
	// EndedContainerLogMaxSize is the most space that the logs of ended containers take on a node.
	EndedContainerLogMaxSize *config.Value `json:"endedContainerLogMaxSize,omitzero"`
	// ShutdownGracePeriod is how long a host shutdown waits for pods to terminate.
	ShutdownGracePeriod *config.Value `json:"shutdownGracePeriod,omitzero"`
	// RememberPods says which pods start after a reboot while no peer is reachable: none, withoutSecrets or all.
	RememberPods *string `json:"rememberPods,omitzero" enum:"none,withoutSecrets,all"`
	// SeccompDefault gives containers without a seccomp profile the runtime's default one.
	SeccompDefault *bool `json:"seccompDefault,omitzero"`
	// AllowedUnsafeSysctls are the unsafe sysctls that pods may set, as names or as prefixes that end in *.
	AllowedUnsafeSysctls []string `json:"allowedUnsafeSysctls,omitzero"`
	// CrashLoopBackOff configures the restarts of containers that keep failing.
	CrashLoopBackOff CrashLoopBackOff `json:"crashLoopBackOff,omitzero"`

	// ImageGCHighThresholdPercent is the usage of the image file system at which unused images are removed.
	ImageGCHighThresholdPercent *int `json:"imageGCHighThresholdPercent,omitzero"`
	// ImageGCLowThresholdPercent is the usage below which the removal of images ends.
	ImageGCLowThresholdPercent *int `json:"imageGCLowThresholdPercent,omitzero"`
	// ImageMaximumGCAge is how long an image may stay unused, where 0s means no limit.
	ImageMaximumGCAge *config.Value `json:"imageMaximumGCAge,omitzero"`

	// Proxy configures the Service proxy.
	Proxy Proxy `json:"proxy,omitzero"`

	// EnableSystemLogHandler serves the files in /var/log at /logs/ of the node's API.
	EnableSystemLogHandler *bool `json:"enableSystemLogHandler,omitzero"`
	// EnableSystemLogQuery serves the host's journal at /logs/?query=SERVICE of the node's API.
	EnableSystemLogQuery *bool `json:"enableSystemLogQuery,omitzero"`
	// LogLevel is debug, info, warn or error.
	LogLevel *string `json:"logLevel,omitzero" enum:"debug,info,warn,error"`
}

// MemorySwap has the keys of config.MemorySwap.
type MemorySwap struct {
	// SwapBehavior is NoSwap, or LimitedSwap to give the containers of Burstable pods swap in proportion to their requests.
	SwapBehavior *string `json:"swapBehavior,omitzero" enum:"NoSwap,LimitedSwap"`
}

// CrashLoopBackOff has the keys of config.CrashLoopBackOff.
type CrashLoopBackOff struct {
	// MaxContainerRestartPeriod is the longest delay before a restart, from 1s to 5m.
	MaxContainerRestartPeriod *config.Value `json:"maxContainerRestartPeriod,omitzero"`
}

// Proxy has those keys of config.Proxy that a site can set. Each of them is replaced on its own.
type Proxy struct {
	// Mode is nftables, iptables or ipvs.
	Mode *string `json:"mode,omitzero" enum:"nftables,iptables,ipvs"`
	// Scheduler is the scheduler of the mode ipvs, such as rr or lc.
	Scheduler *string `json:"scheduler,omitzero" enum:"rr,wrr,lc,sh,wlc,lblc,lblcr,dh,sed,nq,mh"`
	// MasqueradeAll applies source NAT to all Service traffic.
	MasqueradeAll *bool `json:"masqueradeAll,omitzero"`
	// MasqueradeBit is the bit of the packet mark that asks for masquerading, from 0 to 31.
	MasqueradeBit *int `json:"masqueradeBit,omitzero"`
	// LocalhostNodePorts also serves NodePorts on 127.0.0.1.
	LocalhostNodePorts *bool `json:"localhostNodePorts,omitzero"`
}
