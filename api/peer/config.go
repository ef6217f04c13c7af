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
	// EncryptionConfig is a file with an EncryptionConfiguration, which nobody but
	// its owner, the user controld, has access to.
	EncryptionConfig string `json:"encryptionConfig,omitempty"`
	// SnapshotDirectory holds this peer's snapshots.
	SnapshotDirectory string `json:"snapshotDirectory,omitempty"`
	// SupplyLimit is how much this peer keeps of packages and images at most.
	SupplyLimit Size `json:"supplyLimit,omitempty"`
	// LogLevel is debug, info, warn or error.
	LogLevel string `json:"logLevel,omitempty"`
	// LoadBalancerAddresses are ranges for Services of type LoadBalancer: the AddressPool
	// "default".
	LoadBalancerAddresses []string `json:"loadBalancerAddresses,omitempty"`

	SiteConfig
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
		BackupInterval: Duration(24 * time.Hour), BackupTime: "02:00", BackupKeep: 7, BackupKeepDaily: 7, BackupKeepWeekly: 4, BackupKeepMonthly: 6,
		BackupVerifyInterval: Duration(7 * 24 * time.Hour), BackupFreezeTimeout: Duration(30 * time.Second),
		SupplyLimit: "100Gi", SupplyKeep: Duration(30 * 24 * time.Hour),
		LogLevel: "info",
	}
}

// LoadConfig reads a configuration file over the defaults. A missing file is an
// empty one. Unknown keys and values out of range are errors that name the key.
// It knows nothing of the site's values, which siteconfig.Load adds.
func LoadConfig(path string) (Config, error) {
	c, _, err := LoadConfigKeys(path)
	return c, err
}

// LoadConfigKeys is like LoadConfig, and also returns the top-level keys that have a value in the file, in lower case.
func LoadConfigKeys(path string) (c Config, keys []string, err error) {
	b, err := inputlimit.File.ReadYAMLFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Default(), nil, fmt.Errorf("read configuration: %w", err)
	}
	return ParseConfigKeys(path, b)
}

// ParseConfigKeys is like LoadConfigKeys for the content of a file. Errors begin with path.
func ParseConfigKeys(path string, b []byte) (c Config, keys []string, err error) {
	if c, err = parseConfig(path, b); err != nil {
		return c, nil, err
	}
	document, err := yamlfile.ToJSON(b)
	if err != nil {
		return c, nil, fmt.Errorf("%s: %w", path, err)
	}
	var values map[string]*json.RawMessage
	if err := json.Unmarshal(document, &values); err != nil {
		return c, nil, fmt.Errorf("%s: %w", path, err)
	}
	for key, value := range values {
		if value != nil {
			keys = append(keys, strings.ToLower(key))
		}
	}
	return c, keys, nil
}

func parseConfig(path string, b []byte) (Config, error) {
	c := Default()
	if err := yamlfile.UnmarshalStrict(b, &c); err != nil {
		return c, fmt.Errorf("%s: %w", path, yamlfile.WithWhitespaceHint(explainDecodeError(b, err), b))
	}
	if err := checkKeys(b, reflect.TypeFor[Config]()); err != nil {
		return c, fmt.Errorf("%s: %w", path, err)
	}
	if err := c.validate(); err != nil {
		return c, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

// explainDecodeError restates an error of the decoder in the file's terms.
func explainDecodeError(file []byte, err error) error {
	if strings.Contains(err.Error(), "json: unknown field") { // This error has no type, and does not name the section.
		return cmp.Or(checkKeys(file, reflect.TypeFor[Config]()), err)
	}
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
	if err := c.LDAP.Validate(); err != nil {
		return fmt.Errorf("ldap.%w", err)
	}
	if err := c.validateNotifications(); err != nil {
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
