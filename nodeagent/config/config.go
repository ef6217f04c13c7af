// Package config is noded's configuration file, /etc/noded/noded.yaml: what an
// operator decides. What noded writes itself is under /var/lib/noded.
//
// Every key has a default; a key that is not known is refused by name. The file
// that ships in the package shows every key with its default, commented; a test
// keeps it in step with Default.
package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation"
	kjson "sigs.k8s.io/json"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/nodeagent/node"
	"github.com/tripod-cluster/tripod/nodeagent/unmet"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// Path is where the configuration is read from by default.
const Path = "/etc/noded/noded.yaml"

// Config is the whole file.
type Config struct {
	// NodeName is the Node's name. Empty: what the node joined as, at joining
	// the host's name in lower case.
	NodeName string `json:"nodeName"`
	// NodeIP is the address by which other nodes reach this one, or one of each family
	// with a comma. Empty: the source address of the route to the peers.
	NodeIP string            `json:"nodeIP"`
	Labels map[string]string `json:"labels"`
	// Taints are KEY=VALUE:EFFECT or KEY:EFFECT, set when the node registers first.
	Taints []string `json:"taints"`

	// Capacity replaces what is measured: cpu, memory, ephemeral-storage, pid.
	Capacity map[string]Value `json:"capacity"`
	// SystemReserved is kept from pods: cpu, memory, ephemeral-storage, pid.
	SystemReserved map[string]Value `json:"systemReserved"`
	// EvictionHard is what must be left of resources, by kubelet's signals, or the
	// node is under pressure.
	EvictionHard map[string]Value `json:"evictionHard"`
	// The next ones have kubelet's names and meanings.
	EvictionSoft                     map[string]Value `json:"evictionSoft"`
	EvictionSoftGracePeriod          map[string]Value `json:"evictionSoftGracePeriod"`
	EvictionMaxPodGracePeriod        int              `json:"evictionMaxPodGracePeriod"` // seconds
	EvictionMinimumReclaim           map[string]Value `json:"evictionMinimumReclaim"`
	EvictionPressureTransitionPeriod Value            `json:"evictionPressureTransitionPeriod"`
	MemoryReservationPolicy          string           `json:"memoryReservationPolicy"` // None, TieredReservation
	MemoryThrottlingFactor           Value            `json:"memoryThrottlingFactor"`
	MemorySwap                       MemorySwap       `json:"memorySwap"`
	PodPidsLimit                     int              `json:"podPidsLimit"`
	CPUCFSQuota                      bool             `json:"cpuCFSQuota"`
	CPUCFSQuotaPeriod                Value            `json:"cpuCFSQuotaPeriod"`
	ContainerLogMaxSize              Value            `json:"containerLogMaxSize"`
	ContainerLogMaxFiles             int              `json:"containerLogMaxFiles"`
	EndedContainerLogMaxAge          Value            `json:"endedContainerLogMaxAge"`
	EndedContainerLogMaxSize         Value            `json:"endedContainerLogMaxSize"`
	ShutdownGracePeriod              Value            `json:"shutdownGracePeriod"`
	StaticPodPath                    string           `json:"staticPodPath"` // empty: none
	SeccompDefault                   bool             `json:"seccompDefault"`
	// RememberPods says what is kept on the disk for pods to start while no peer answers: none, withoutSecrets, all.
	RememberPods string `json:"rememberPods"`
	MaxPods      int    `json:"maxPods"`
	// AllowedUnsafeSysctls are sysctls that pods may set beside the safe ones: names, or beginnings that end in *.
	AllowedUnsafeSysctls []string `json:"allowedUnsafeSysctls"`
	// DefaultPodSysctls are set in each new pod that does not set them itself.
	DefaultPodSysctls map[string]Value `json:"defaultPodSysctls"`

	UserNamespaces   UserNamespaces   `json:"userNamespaces"`
	CrashLoopBackOff CrashLoopBackOff `json:"crashLoopBackOff"`

	// Where on the host containers run, by kubelet's keys: see Placement.
	CPUManagerPolicy             string              `json:"cpuManagerPolicy"`
	CPUManagerPolicyOptions      map[string]string   `json:"cpuManagerPolicyOptions"`
	ReservedSystemCPUs           string              `json:"reservedSystemCPUs"`
	MemoryManagerPolicy          string              `json:"memoryManagerPolicy"`
	ReservedMemory               []MemoryReservation `json:"reservedMemory"`
	TopologyManagerPolicy        string              `json:"topologyManagerPolicy"`
	TopologyManagerScope         string              `json:"topologyManagerScope"`
	TopologyManagerPolicyOptions map[string]string   `json:"topologyManagerPolicyOptions"`

	// ClusterDNS are the name servers of pods. Empty: noded itself, see DNSAddress.
	ClusterDNS    []string `json:"clusterDNS"`
	ClusterDomain string   `json:"clusterDomain"`
	ClusterCIDR   string   `json:"clusterCIDR"` // all pods of the cluster; empty: what the cluster says
	ServiceCIDR   string   `json:"serviceCIDR"` // likewise
	PodCIDR       string   `json:"podCIDR"`     // this node's pods; empty: what the cluster assigns

	Network Network `json:"network"`
	Proxy   Proxy   `json:"proxy"`

	Storage Storage `json:"storage"`
	Fencing Fencing `json:"fencing"`

	StateDir     string `json:"stateDir"`
	ImagesDir    string `json:"imagesDir"`
	CRIEndpoint  string `json:"criEndpoint"`
	CgroupDriver string `json:"cgroupDriver"`
	SandboxImage string `json:"sandboxImage"`
	// OCIRuntime is the program with which containerd runs pods that have no RuntimeClass: runc or crun.
	OCIRuntime string `json:"ociRuntime"`

	// These say when unused images are removed, with kubelet's names and meanings.
	ImageGCHighThresholdPercent int   `json:"imageGCHighThresholdPercent"`
	ImageGCLowThresholdPercent  int   `json:"imageGCLowThresholdPercent"`
	ImageMaximumGCAge           Value `json:"imageMaximumGCAge"`

	// ImageCredentialProviderConfig is kubelet's file of that name, or a directory of such; empty: none.
	ImageCredentialProviderConfig string `json:"imageCredentialProviderConfig"`
	ImageCredentialProviderBinDir string `json:"imageCredentialProviderBinDir"`

	Address    string `json:"address"` // that the node's API listens on; empty: all
	Port       int    `json:"port"`
	HealthPort int    `json:"healthPort"` // on 127.0.0.1
	LogLevel   string `json:"logLevel"`   // debug, info, warn, error

	// ContainerLogSyslog is the URL of the server to which container logs are forwarded, or empty.
	ContainerLogSyslog string `json:"containerLogSyslog"`
	// ContainerLogSyslogCA has the PEM certificates that verify that server. If it is empty, the host's CAs do.
	ContainerLogSyslogCA string `json:"containerLogSyslogCA"`

	// EnableSystemLogHandler serves /var/log at /logs/, like the kubelet setting of that name.
	EnableSystemLogHandler bool `json:"enableSystemLogHandler"`
	// EnableSystemLogQuery also serves the journal there, like the kubelet setting of that name.
	EnableSystemLogQuery bool `json:"enableSystemLogQuery"`

	// Doubts is what the file says and this configuration does without. The first release ran
	// with such files: a node that is one goes on, and a host is not made a node with it.
	Doubts error `json:"-"`
	// Dir is where the file is, or would be; empty: from no file.
	Dir string `json:"-"`
	// Written has the sorted keys that the file has, those of a section after a dot. They win over the site's values.
	Written []string `json:"-"`
}

// UserNamespaces are those of pods with hostUsers: false.
type UserNamespaces struct {
	IDsPerPod int `json:"idsPerPod"`
}

// Network is the built-in pod network.
type Network struct {
	Mode       string   `json:"mode"`  // auto, none
	MTU        int      `json:"mtu"`   // of pods; 0: from the host's interface
	VXLAN      string   `json:"vxlan"` // auto, always, never
	VXLANPort  int      `json:"vxlanPort"`
	CNIConfDir string   `json:"cniConfDir"`
	CNIBinDirs []string `json:"cniBinDirs"`
	Policies   string   `json:"policies"` // auto, none
}

// Proxy is how Services are programmed.
type Proxy struct {
	Mode              string   `json:"mode"`      // nftables, iptables, ipvs
	Scheduler         string   `json:"scheduler"` // one of ipvs.Schedulers
	MasqueradeAll     bool     `json:"masqueradeAll"`
	MasqueradeBit     int      `json:"masqueradeBit"`
	NodePortAddresses []string `json:"nodePortAddresses"`
	// LocalhostNodePorts opens NodePorts on 127.0.0.1 too, but in mode ipvs.
	LocalhostNodePorts bool `json:"localhostNodePorts"`
	HealthPort         int  `json:"healthPort"` // /healthz and /livez, on all addresses; 0: none
	StatusPort         int  `json:"statusPort"` // /proxyMode, on 127.0.0.1; 0: none
}

// Value is a quantity as the file has it: a string, or a number without quotes.
type Value string

// UnmarshalJSON takes a string or a number.
func (v *Value) UnmarshalJSON(b []byte) error {
	var s string
	if json.Unmarshal(b, &s) == nil {
		*v = Value(s)
		return nil
	}
	var n json.Number
	if err := json.Unmarshal(b, &n); err != nil {
		return fmt.Errorf("%s is not a quantity such as 2 or 4Gi", b)
	}
	*v = Value(n)
	return nil
}

// Default is the configuration of an empty file.
func Default() Config {
	return Config{
		Labels: map[string]string{}, Taints: []string{}, Capacity: map[string]Value{}, SystemReserved: map[string]Value{}, EvictionHard: map[string]Value{},
		EvictionSoft: map[string]Value{}, EvictionSoftGracePeriod: map[string]Value{}, EvictionMinimumReclaim: map[string]Value{}, EvictionMaxPodGracePeriod: 30, EvictionPressureTransitionPeriod: "5m",
		ContainerLogMaxSize: "10Mi", ContainerLogMaxFiles: 5, EndedContainerLogMaxAge: "168h", EndedContainerLogMaxSize: "1Gi",
		MemoryReservationPolicy: "None", MemoryThrottlingFactor: "0", PodPidsLimit: -1, ShutdownGracePeriod: "2m", StaticPodPath: "/etc/noded/pods", RememberPods: "withoutSecrets",
		MemorySwap: MemorySwap{SwapBehavior: "NoSwap"}, MaxPods: 110, AllowedUnsafeSysctls: []string{}, ClusterDNS: []string{}, ClusterDomain: "cluster.local",
		Network: Network{Mode: "auto", Policies: "auto", VXLAN: "auto", VXLANPort: 8472, CNIConfDir: "/etc/cni/net.d", CNIBinDirs: []string{"/usr/lib/cni", "/opt/cni/bin"}},
		Proxy:   Proxy{Mode: "nftables", Scheduler: "rr", MasqueradeBit: 14, NodePortAddresses: []string{}, LocalhostNodePorts: true, HealthPort: 10256, StatusPort: 10249},
		Storage: Storage{Pools: Pools{{Name: disks.DefaultPool}}},
		Fencing: Fencing{Port: 10261, Watchdog: "auto", AllowedPorts: []int{}},

		UserNamespaces: UserNamespaces{IDsPerPod: userns.Unit},

		DefaultPodSysctls: map[string]Value{}, CrashLoopBackOff: CrashLoopBackOff{MaxContainerRestartPeriod: "5m"},
		CPUCFSQuota: true, CPUCFSQuotaPeriod: "100ms",

		CPUManagerPolicy: "none", CPUManagerPolicyOptions: map[string]string{}, MemoryManagerPolicy: "None", ReservedMemory: []MemoryReservation{},
		TopologyManagerPolicy: "none", TopologyManagerScope: "container", TopologyManagerPolicyOptions: map[string]string{},

		StateDir: "/var/lib/noded", ImagesDir: "/var/lib/noded/images",
		CRIEndpoint: "unix:///run/containerd/containerd.sock", CgroupDriver: "auto", SandboxImage: "tripod.local/pause:1", OCIRuntime: "runc",
		ImageCredentialProviderBinDir: "/usr/local/bin",

		ImageGCHighThresholdPercent: 85, ImageGCLowThresholdPercent: 80, ImageMaximumGCAge: "0s",

		Port: 10250, HealthPort: 10248, LogLevel: "info", EnableSystemLogHandler: true,
	}
}

// Load reads path over the defaults and checks it. A missing file is the
// defaults only where optional says so.
func Load(path string, optional bool) (Config, error) {
	b, err := inputlimit.File.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) && optional {
		c := Default()
		c.Dir = filepath.Dir(path)
		return c, nil
	}
	if err != nil {
		return Config{}, fmt.Errorf("read configuration: %w", err)
	}
	c, err := Parse(b)
	if err != nil {
		return Config{}, fmt.Errorf("configuration %s: %w", path, yamlfile.WithWhitespaceHint(err, b))
	}
	c.Dir = filepath.Dir(path)
	return c, nil
}

var valueForms = yamlfile.Descriptions{
	Scalars: map[reflect.Type]string{reflect.TypeFor[Value](): "a quantity such as 2 or 4Gi"},
	Items:   map[string]string{"taints": "text, KEY=VALUE:EFFECT"},
}

// Parse reads YAML over the defaults and checks it.
func Parse(b []byte) (Config, error) {
	c := Default()
	if err := inputlimit.File.CheckYAML(b); err != nil {
		return Config{}, err
	}
	j, err := yaml.YAMLToJSONStrict(b) // refuses a key given twice
	if err != nil {
		return Config{}, err
	}
	// Case-sensitive, and unknown keys are named with the section they are in.
	strict, err := kjson.UnmarshalStrict(j, &c)
	if err != nil {
		if plain := yamlfile.CheckTypes(j, reflect.TypeFor[Config](), valueForms); plain != nil {
			return Config{}, plain
		}
		return Config{}, fmt.Errorf("%s", strings.TrimPrefix(err.Error(), "json: "))
	}
	if len(strict) > 0 {
		return Config{}, fmt.Errorf("%w: `noded config --defaults` shows every key", errors.Join(strict...))
	}
	if err := c.validate(); err != nil {
		return Config{}, err
	}
	c.Written = writtenKeys(j)
	c, doubts := c.corrected()
	c.Doubts = errors.Join(append([]error{yamlfile.CheckDocument(b)}, doubts...)...)
	return c, nil
}

// Validate checks a configuration that was changed after Parse. What Parse would add to Doubts is an error.
func (c Config) Validate() error {
	if err := c.validate(); err != nil {
		return err
	}
	_, doubts := c.corrected()
	return errors.Join(slices.DeleteFunc(doubts, func(doubt error) bool {
		return c.Doubts != nil && strings.Contains(c.Doubts.Error(), doubt.Error())
	})...)
}

// YAML is the configuration as a file would have it.
func (c Config) YAML() ([]byte, error) { return yaml.Marshal(c) }

func (c Config) validate() error {
	var errs []error
	bad := func(key, format string, args ...any) { errs = append(errs, fmt.Errorf(key+": "+format, args...)) }
	oneOf := func(key, v string, choices ...string) {
		for _, o := range choices {
			if v == o {
				return
			}
		}
		bad(key, "%q is not one of %s", v, strings.Join(choices, ", "))
	}
	if c.NodeName != "" {
		for _, e := range validation.IsDNS1123Subdomain(c.NodeName) {
			bad("nodeName", "%q: %s", c.NodeName, e)
		}
	}
	c.validateNetworks(bad)
	for _, p := range c.Proxy.NodePortAddresses {
		if _, err := netip.ParsePrefix(p); err != nil {
			bad("proxy.nodePortAddresses", "%q is not an address range", p)
		}
	}
	for _, d := range c.ClusterDNS {
		if _, err := netip.ParseAddr(d); err != nil {
			bad("clusterDNS", "%q is not an IP address", d)
		}
	}
	for _, e := range validation.IsDNS1123Subdomain(c.ClusterDomain) {
		bad("clusterDomain", "%q: %s", c.ClusterDomain, e)
	}
	port := func(key string, v int) {
		if v < 1 || v > 65535 {
			bad(key, "%d is not a port (1 to 65535)", v)
		}
	}
	port("port", c.Port)
	port("healthPort", c.HealthPort)
	if p := c.Proxy.HealthPort; p != 0 {
		port("proxy.healthPort", p)
	}
	if p := c.Proxy.StatusPort; p != 0 {
		port("proxy.statusPort", p)
	}
	port("network.vxlanPort", c.Network.VXLANPort)
	if m := c.Network.MTU; m != 0 && (m < 576 || m > 65535) {
		bad("network.mtu", "%d is not 0 or 576 to 65535", m)
	}
	if c.EnableSystemLogQuery && !c.EnableSystemLogHandler {
		bad("enableSystemLogQuery", "it has no effect without enableSystemLogHandler: set both to the same value")
	}
	if c.MaxPods < 1 {
		bad("maxPods", "%d is less than 1", c.MaxPods)
	}
	if _, err := unmet.AllowSysctls(c.AllowedUnsafeSysctls); err != nil {
		bad("allowedUnsafeSysctls", "%w", err)
	}
	if err := unmet.CheckDefaultSysctls(c.DefaultSysctls()); err != nil {
		bad("defaultPodSysctls", "%w", err)
	}
	if b := c.Proxy.MasqueradeBit; b < 0 || b > 31 {
		bad("proxy.masqueradeBit", "%d is not 0 to 31", b)
	}
	if len(c.Network.CNIBinDirs) == 0 {
		bad("network.cniBinDirs", "name at least one directory")
	}
	c.validatePaths(bad)
	c.validateImageGC(bad)
	if _, _, err := c.LogForwarding(); err != nil {
		errs = append(errs, err)
	}
	c.Storage.validate(bad)
	c.Fencing.validate(bad, port)
	oneOf("network.policies", c.Network.Policies, "auto", "none")
	oneOf("network.mode", c.Network.Mode, "auto", "none")
	oneOf("network.vxlan", c.Network.VXLAN, "auto", "always", "never")
	oneOf("proxy.mode", c.Proxy.Mode, "nftables", "iptables", "ipvs", "none")
	oneOf("proxy.scheduler", c.Proxy.Scheduler, "rr", "wrr", "lc", "sh", "wlc", "lblc", "lblcr", "dh", "sed", "nq", "mh")
	oneOf("cgroupDriver", c.CgroupDriver, "auto", "cgroupfs", "systemd")
	oneOf("ociRuntime", c.OCIRuntime, "runc", "crun")
	if _, err := c.Level(); err != nil {
		errs = append(errs, err)
	}
	if _, err := c.CapacityList(); err != nil {
		errs = append(errs, err)
	}
	if _, err := c.ReservedList(); err != nil {
		errs = append(errs, err)
	}
	oneOf("memoryReservationPolicy", c.MemoryReservationPolicy, "None", "TieredReservation")
	oneOf("memorySwap.swapBehavior", c.MemorySwap.SwapBehavior, "NoSwap", "LimitedSwap")
	oneOf("rememberPods", c.RememberPods, "none", "withoutSecrets", "all")
	if err := c.validatePods(bad); err != nil {
		errs = append(errs, err)
	}
	if _, err := c.Placement(); err != nil {
		errs = append(errs, err)
	}
	if _, err := c.TaintList(); err != nil {
		errs = append(errs, err)
	}
	for _, k := range slices.Sorted(maps.Keys(c.Labels)) {
		v := c.Labels[k]
		for _, e := range append(validation.IsQualifiedName(k), validation.IsValidLabelValue(v)...) {
			bad("labels", "%s: %s", k, e)
		}
	}
	return errors.Join(errs...)
}

// Level is LogLevel.
func (c Config) Level() (slog.Level, error) {
	var l slog.Level
	if err := l.UnmarshalText([]byte(c.LogLevel)); err != nil {
		return l, fmt.Errorf("logLevel: %q is not one of debug, info, warn, error", c.LogLevel)
	}
	return l, nil
}

// CapacityList is Capacity.
func (c Config) CapacityList() (v1.ResourceList, error) { return quantities("capacity", c.Capacity) }

// ReservedList is SystemReserved, with the CPUs and memory that are reserved by name.
func (c Config) ReservedList() (v1.ResourceList, error) {
	return c.applyExplicitReservations(quantities("systemReserved", c.SystemReserved))
}

func quantities(key string, m map[string]Value) (v1.ResourceList, error) {
	out := v1.ResourceList{}
	for _, name := range slices.Sorted(maps.Keys(m)) {
		s := m[name]
		switch v1.ResourceName(name) {
		case v1.ResourceCPU, v1.ResourceMemory, v1.ResourceEphemeralStorage, node.PID:
		default:
			return nil, fmt.Errorf("%s: %q is not one of cpu, memory, ephemeral-storage, pid", key, name)
		}
		q, err := resource.ParseQuantity(string(s))
		if err != nil || q.Sign() < 0 {
			return nil, fmt.Errorf("%s: %s: %q is not a quantity such as 2 or 4Gi", key, name, s)
		}
		out[v1.ResourceName(name)] = q
	}
	return out, nil
}

// TaintList is Taints.
func (c Config) TaintList() ([]v1.Taint, error) {
	var out []v1.Taint
	for _, s := range c.Taints {
		kv, effect, ok := strings.Cut(s, ":")
		key, value, _ := strings.Cut(kv, "=")
		t := v1.Taint{Key: key, Value: value, Effect: v1.TaintEffect(effect)}
		switch t.Effect {
		case v1.TaintEffectNoSchedule, v1.TaintEffectPreferNoSchedule, v1.TaintEffectNoExecute:
		default:
			ok = false
		}
		if !ok || len(validation.IsQualifiedName(key)) > 0 || len(validation.IsValidLabelValue(value)) > 0 {
			return nil, fmt.Errorf("taints: %q is not KEY=VALUE:EFFECT with the effect NoSchedule, PreferNoSchedule or NoExecute", s)
		}
		out = append(out, t)
	}
	return out, nil
}

// NeedRestart names the keys that differ between two configurations and that a
// running noded does not take up by reloading.
func NeedRestart(old, new Config) []string {
	old.Proxy, old.LogLevel = new.Proxy, new.LogLevel // these are taken up

	old.ContainerLogSyslog, old.ContainerLogSyslogCA = new.ContainerLogSyslog, new.ContainerLogSyslogCA

	old.Fencing = new.Fencing // Only noded-fencing.service reads these keys.
	return Changed(old, new)
}

// Changed names the keys that differ between two configurations.
func Changed(old, new Config) []string {
	a, b := flatten(old), flatten(new)
	var out []string
	for _, k := range keys(a, b) {
		if a[k] != b[k] {
			out = append(out, k)
		}
	}
	return out
}
