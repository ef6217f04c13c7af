package peer

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/api/snapshotapi"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// Paths of an installed peer.
const (
	DefaultConfigPath = "/etc/controld/controld.yaml"
	DefaultStateDir   = "/var/lib/controld"
	AdminKubeconfig   = "/etc/controld/admin.kubeconfig"
	AdminSocket       = "/run/controld/admin.sock"
)

// Config is what the operator may set, in /etc/controld/controld.yaml. Zero
// values mean the default; Default returns them.
type Config struct {
	// Name of this peer, unique among the peers. Default: the host name in lower case.
	Name string `json:"name,omitempty"`
	// AdvertiseAddress is the address at which the other peers, nodes and clients
	// reach this host. Default: chosen by `controld init` or `join`, see there.
	AdvertiseAddress string `json:"advertiseAddress,omitempty"`
	// ListenAddress is the address that the ports below are bound to.
	ListenAddress string `json:"listenAddress,omitempty"`
	APIPort       int    `json:"apiPort,omitempty"`
	EtcdPort      int    `json:"etcdPort,omitempty"`
	PeerPort      int    `json:"peerPort,omitempty"`
	// EtcdListenAddress replaces ListenAddress for the etcd API; "none" closes that port.
	EtcdListenAddress string `json:"etcdListenAddress,omitempty"`
	// PeerListenAddress replaces ListenAddress for Raft. It must cover the advertised address.
	PeerListenAddress string `json:"peerListenAddress,omitempty"`
	// StateDir holds everything that must survive: raft, certificates, identity.
	StateDir string `json:"stateDir,omitempty"`
	// AuditLog is the file of the audit log; "none" switches it off.
	AuditLog string `json:"auditLog,omitempty"`
	// AuditPolicy is a file with an audit.k8s.io/v1 Policy, in place of the built-in
	// one, and AuditWebhook a kubeconfig of a server that gets the events too.
	AuditPolicy  string `json:"auditPolicy,omitempty"`
	AuditWebhook string `json:"auditWebhook,omitempty"`
	// FeatureGates switches Kubernetes' features, by name, for the whole process.
	FeatureGates map[string]bool `json:"featureGates,omitempty"`
	// RuntimeConfig switches versions of the API: GROUP/VERSION or api/all, api/ga,
	// api/beta, api/alpha.
	RuntimeConfig map[string]bool `json:"runtimeConfig,omitempty"`
	// EncryptionConfig is a file with an EncryptionConfiguration, which nobody but
	// its owner, the user controld, has access to.
	EncryptionConfig string `json:"encryptionConfig,omitempty"`
	// AuthenticationConfig is a file with an AuthenticationConfiguration,
	// AuthenticationWebhook a kubeconfig of a server that answers TokenReviews.
	AuthenticationConfig  string `json:"authenticationConfig,omitempty"`
	AuthenticationWebhook string `json:"authenticationWebhook,omitempty"`
	// AuthorizationConfig is a file with an AuthorizationConfiguration, in place of
	// the authorizers Node and RBAC, which it has to name.
	AuthorizationConfig string `json:"authorizationConfig,omitempty"`
	// EnableAdmissionPlugins and DisableAdmissionPlugins are names beside those that
	// are on by default; AdmissionConfig is a file with an AdmissionConfiguration.
	EnableAdmissionPlugins  []string `json:"enableAdmissionPlugins,omitempty"`
	DisableAdmissionPlugins []string `json:"disableAdmissionPlugins,omitempty"`
	AdmissionConfig         string   `json:"admissionConfig,omitempty"`
	// MaxRequestsInFlight and MaxMutatingRequestsInFlight add up to how many requests
	// this peer serves at once; priority and fairness divides them.
	MaxRequestsInFlight         int `json:"maxRequestsInFlight,omitempty"`
	MaxMutatingRequestsInFlight int `json:"maxMutatingRequestsInFlight,omitempty"`
	// ElectionTimeout is how long a failed leader may be silent before it is replaced. A busy leader gets more time.
	ElectionTimeout Duration `json:"electionTimeout,omitempty"`
	// NodeMonitorGracePeriod is how long a node may be silent before it counts as
	// unreachable.
	NodeMonitorGracePeriod Duration `json:"nodeMonitorGracePeriod,omitempty"`
	// PodEvictionWait is how long the pods of an unreachable or not ready node stay
	// bound to it when they say nothing else by a toleration.
	PodEvictionWait Duration `json:"podEvictionWait,omitempty"`
	// LoadBalancerAddresses are ranges for Services of type LoadBalancer: the AddressPool
	// "default".
	LoadBalancerAddresses []string `json:"loadBalancerAddresses,omitempty"`
	// Workers sets how many workers a controller has, by its name.
	Workers map[string]int `json:"workers,omitempty"`
	// ControllerQPS is how many requests a second each controller makes at most, and
	// ControllerBurst how many at once; 0 for no limit but the API server's own.
	ControllerQPS   float32 `json:"controllerQPS,omitempty"`
	ControllerBurst int     `json:"controllerBurst,omitempty"`
	// SchedulerConfig is the path of a KubeSchedulerConfiguration; empty: the
	// defaults.
	SchedulerConfig string `json:"schedulerConfig,omitempty"`
	// SnapshotInterval is how often a snapshot of the store is taken; 0 for never.
	// SnapshotKeep of them are kept in SnapshotDirectory, and as many at each place
	// on another machine.
	SnapshotInterval  Duration              `json:"snapshotInterval,omitempty"`
	SnapshotKeep      int                   `json:"snapshotKeep,omitempty"`
	SnapshotDirectory string                `json:"snapshotDirectory,omitempty"`
	SnapshotS3        snapshotapi.S3Config  `json:"snapshotS3,omitzero"`
	SnapshotSSH       snapshotapi.SSHConfig `json:"snapshotSSH,omitzero"`
	// At most one of BackupS3, BackupSSH and BackupDirectory is the destination of backup sets.
	BackupS3        snapshotapi.S3Config  `json:"backupS3,omitzero"`
	BackupSSH       snapshotapi.SSHConfig `json:"backupSSH,omitzero"`
	BackupDirectory BackupDirectory       `json:"backupDirectory,omitzero"`
	// Backups start at BackupTime, in UTC, and at multiples of BackupInterval from it. An interval of 0 means never.
	BackupInterval       Duration `json:"backupInterval,omitempty"`
	BackupTime           string   `json:"backupTime,omitempty"`
	BackupKeep           int      `json:"backupKeep,omitempty"`
	BackupVerifyInterval Duration `json:"backupVerifyInterval,omitempty"`
	BackupFreezeTimeout  Duration `json:"backupFreezeTimeout,omitempty"`
	BackupMiBPerSecond   int      `json:"backupMiBPerSecond,omitempty"`
	// SupplyLimit is how much this peer keeps of packages and images at most, and SupplyKeep for how long what is of no use
	// stays; 0 for ever.
	SupplyLimit Size     `json:"supplyLimit,omitempty"`
	SupplyKeep  Duration `json:"supplyKeep,omitempty"`
	// LogLevel is debug, info, warn or error.
	LogLevel string `json:"logLevel,omitempty"`
}

// Duration is a time.Duration written as Go writes it: 40s, 5m.
type Duration time.Duration

// UnmarshalJSON reads a quoted duration.
func (d *Duration) UnmarshalJSON(b []byte) error {
	v, err := time.ParseDuration(string(bytes.Trim(b, `"`)))
	if err != nil {
		return invalidDurationError(b)
	}
	*d = Duration(v)
	return nil
}

// invalidDurationError is a JSON value that is not a duration.
type invalidDurationError string

var daysOrWeeks = regexp.MustCompile(`^"([0-9]{1,5}(?:\.[0-9]+)?) ?(d|days?|w|weeks?)"$`)

func (e invalidDurationError) Error() string {
	match := daysOrWeeks.FindStringSubmatch(strings.ToLower(string(e)))
	if match == nil {
		return string(e) + " is not a duration (write 40s, 5m or 24h)"
	}
	count, _ := strconv.ParseFloat(match[1], 64) // The pattern admits only numbers.
	hours := 24 * count
	if match[2][0] == 'w' {
		hours *= 7
	}
	return fmt.Sprintf("%s is not a duration, because the largest unit is h: write %.7gh", string(e), hours)
}

// MarshalJSON writes a quoted duration.
func (d Duration) MarshalJSON() ([]byte, error) {
	return []byte(`"` + time.Duration(d).String() + `"`), nil
}

// Default is the configuration of an empty file.
func Default() Config {
	return Config{
		ListenAddress: "0.0.0.0", APIPort: 6443, EtcdPort: 2379, PeerPort: 2380,
		StateDir: DefaultStateDir, AuditLog: DefaultStateDir + "/audit/audit.log",
		MaxRequestsInFlight: 400, MaxMutatingRequestsInFlight: 200,
		ElectionTimeout: Duration(750 * time.Millisecond), NodeMonitorGracePeriod: Duration(40 * time.Second), PodEvictionWait: Duration(5 * time.Minute),
		SnapshotInterval: Duration(time.Hour), SnapshotKeep: 24, SnapshotDirectory: DefaultStateDir + "/snapshots",
		BackupInterval: Duration(24 * time.Hour), BackupTime: "02:00", BackupKeep: 7,
		BackupVerifyInterval: Duration(7 * 24 * time.Hour), BackupFreezeTimeout: Duration(30 * time.Second),
		SupplyLimit: "100Gi", SupplyKeep: Duration(30 * 24 * time.Hour),
		LogLevel: "info",
	}
}

// LoadConfig reads a configuration file over the defaults. A missing file is an
// empty one. Unknown keys and values out of range are errors that name the key.
func LoadConfig(path string) (Config, error) {
	c := Default()
	b, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return c, fmt.Errorf("read configuration: %w", err)
	}
	if err := yamlfile.UnmarshalStrict(b, &c); err != nil {
		return c, fmt.Errorf("%s: %w", path, yamlfile.WithWhitespaceHint(explainDecodeError(b, err), b))
	}
	if err := checkDuplicateKeys(b, reflect.TypeFor[Config]()); err != nil {
		return c, fmt.Errorf("%s: %w", path, err)
	}
	if err := c.validate(); err != nil {
		return c, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

// explainDecodeError restates an error of the decoder in the file's terms.
func explainDecodeError(file []byte, err error) error {
	var wrongType *json.UnmarshalTypeError
	if document, syntaxErr := yamlfile.ToJSON(file); syntaxErr == nil && errors.As(err, &wrongType) {
		forms := yamlfile.Descriptions{Scalars: map[reflect.Type]string{reflect.TypeFor[Size](): "a size such as 100Gi"}}
		if plain := yamlfile.CheckTypes(document, reflect.TypeFor[Config](), forms); plain != nil {
			return plain
		}
	}
	if invalid, ok := errors.AsType[invalidDurationError](err); ok {
		return fmt.Errorf("%s%w", atFault(file, err), invalid)
	}
	return fmt.Errorf("%s%w", atFault(file, err), err)
}

// atFault names the key whose value has caused err, where that does not.
func atFault(file []byte, err error) string {
	var keys map[string]any
	_ = yamlfile.Unmarshal(file, &keys) // else no single key is at fault
	const maxKeys = 1000                // Config has far fewer, and each costs a decoder.
	for _, key := range slices.Sorted(maps.Keys(keys))[:min(len(keys), maxKeys)] {
		alone, _ := yaml.Marshal(map[string]any{key: keys[key]}) // it was read from YAML
		if its := yamlfile.UnmarshalStrict(alone, &Config{}); its != nil && its.Error() == err.Error() && !strings.Contains(err.Error(), key) {
			return key + ": "
		}
	}
	return ""
}

var validName = regexp.MustCompile(`^[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?$`)

// hostname is replaced in tests.
var hostname = os.Hostname

func defaultName() string {
	h, _ := hostname() // NewPeerName refuses an empty name
	return strings.ToLower(strings.TrimSpace(h))
}

// NewPeerName returns the name for a peer that is being created: flag if it is set, or else the configuration's name, which
// defaults to the host name in lower case.
func (c *Config) NewPeerName(flag string) (string, error) {
	if flag != "" {
		return flag, nil
	}
	name := cmp.Or(c.Name, defaultName())
	if !validName.MatchString(name) {
		return "", fmt.Errorf("the host name %q is not a DNS name of at most 63 characters: name this peer with --name", name)
	}
	return name, nil
}

func (c *Config) validate() error {
	if c.Name == "" {
		// Only a new peer uses this default, so NewPeerName checks it. The host may be renamed later.
		c.Name = defaultName()
	} else if !validName.MatchString(c.Name) {
		return fmt.Errorf("name: %q is not a DNS name in lower case", c.Name)
	}
	if c.AdvertiseAddress != "" && net.ParseIP(c.AdvertiseAddress) == nil {
		return fmt.Errorf("advertiseAddress: %q is not an IP address", c.AdvertiseAddress)
	}
	if net.ParseIP(c.ListenAddress) == nil {
		return fmt.Errorf("listenAddress: %q is not an IP address", c.ListenAddress)
	}
	if err := c.validateListeners(); err != nil {
		return err
	}
	if c.SchedulerConfig != "" && !filepath.IsAbs(c.SchedulerConfig) {
		return fmt.Errorf("schedulerConfig: %q is not an absolute path", c.SchedulerConfig)
	}
	seen := map[int]string{}
	for _, p := range []struct {
		key  string
		port int
	}{{"apiPort", c.APIPort}, {"etcdPort", c.EtcdPort}, {"peerPort", c.PeerPort}} {
		if p.port < 1 || p.port > 65535 {
			return fmt.Errorf("%s: %d is not a port", p.key, p.port)
		}
		if o, ok := seen[p.port]; ok {
			return fmt.Errorf("%s: port %d is %s already", p.key, p.port, o)
		}
		seen[p.port] = p.key
	}
	if d := time.Duration(c.ElectionTimeout); d < 750*time.Millisecond || d > 5*time.Second {
		return fmt.Errorf("electionTimeout: %v is out of range (750ms to 5s)", d)
	}
	if d := time.Duration(c.NodeMonitorGracePeriod); d < 2*time.Second || d > time.Hour {
		return fmt.Errorf("nodeMonitorGracePeriod: %v is out of range (2s to 1h)", d)
	}
	if d := time.Duration(c.PodEvictionWait); d < 0 || d > 24*time.Hour {
		return fmt.Errorf("podEvictionWait: %v is out of range (0s to 24h)", d)
	}
	if _, err := c.LoadBalancerRanges(); err != nil {
		return err
	}
	if err := c.validateAPI(); err != nil {
		return err
	}
	if err := c.validateBackups(); err != nil {
		return err
	}
	if err := c.validateSnapshots(); err != nil {
		return err
	}
	if err := c.validateSupply(); err != nil {
		return err
	}
	switch c.LogLevel {
	case "debug", "info", "warn", "error":
	default:
		return fmt.Errorf("logLevel: %q is none of debug, info, warn, error", c.LogLevel)
	}
	for n, w := range c.Workers {
		if w < 1 || w > 1000 {
			return fmt.Errorf("workers.%s: %d is out of range (1 to 1000)", n, w)
		}
	}
	if c.ControllerQPS < 0 || c.ControllerQPS > 100000 {
		return fmt.Errorf("controllerQPS: %v is out of range (0 to 100000; 0 for no limit)", c.ControllerQPS)
	}
	if c.ControllerBurst < 0 || c.ControllerBurst > 100000 {
		return fmt.Errorf("controllerBurst: %d is out of range (0 to 100000)", c.ControllerBurst)
	}
	if c.ControllerBurst > 0 && c.ControllerQPS == 0 {
		return fmt.Errorf("controllerBurst: %d means nothing without controllerQPS", c.ControllerBurst)
	}
	return nil
}

// LoadBalancerRanges are the LoadBalancerAddresses.
func (c *Config) LoadBalancerRanges() ([]pool.Range, error) {
	var out []pool.Range
	for _, s := range c.LoadBalancerAddresses {
		r, err := pool.ParseRange(s)
		if err != nil {
			return nil, fmt.Errorf("loadBalancerAddresses: %w", err)
		}
		out = append(out, r)
	}
	return out, nil
}

func (c *Config) validateSnapshots() error {
	if d := time.Duration(c.SnapshotInterval); d != 0 && (d < time.Minute || d > 31*24*time.Hour) {
		return fmt.Errorf("snapshotInterval: %v is out of range (1m to 744h, or 0s for none)", d)
	}
	if c.SnapshotKeep < 1 || c.SnapshotKeep > 10000 {
		return fmt.Errorf("snapshotKeep: %d is out of range (1 to 10000)", c.SnapshotKeep)
	}
	if !filepath.IsAbs(c.SnapshotDirectory) {
		return fmt.Errorf("snapshotDirectory: %q is not an absolute path", c.SnapshotDirectory)
	}
	if err := c.SnapshotS3.Validate(); err != nil {
		return fmt.Errorf("snapshotS3.%w", err)
	}
	if err := c.SnapshotSSH.Validate(); err != nil {
		return fmt.Errorf("snapshotSSH.%w", err)
	}
	return nil
}
