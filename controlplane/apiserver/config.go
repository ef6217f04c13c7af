package apiserver

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/apiserver/pkg/apis/audit"

	"github.com/tripod-cluster/tripod/api/networks"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/auditpolicy"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

// Defaults of Config.
const (
	DefaultPort      = 6443
	DefaultNodePorts = "30000-32767"
	// DefaultVersion is the Kubernetes release whose API is served.
	DefaultVersion = "v1.37.3"
	// DefaultCompaction is how often history is compacted, as upstream.
	DefaultCompaction = 5 * time.Minute
	// DefaultReloadInterval is how often files of the Options are looked at.
	DefaultReloadInterval = 10 * time.Second
	// Issuer is the issuer of ServiceAccount tokens, and their audience when
	// none is asked for.
	Issuer = "https://kubernetes.default.svc.cluster.local"
	// GroupPeerBootstrappers is the group of join tokens for controld peers; a
	// token's Secret names it in auth-extra-groups.
	GroupPeerBootstrappers = "system:bootstrappers:tripod:peers"
	// PathJoin is where a joining peer asks for the cluster's authorities.
	// Members of GroupPeerBootstrappers may POST to it.
	PathJoin = "/tripod/v1/join"
	// PathPolicies is where nodes hear of network policies. Members of system:nodes may GET it.
	PathPolicies = "/tripod/v1/policies"
	// PathUpkeep is where nodes hear what is wished of their packages, and answer.
	PathUpkeep = "/tripod/v1/upkeep"
	// PathSetup is where a host with a join token GETs what sets its apt up.
	PathSetup = auditpolicy.SetupPath
	// PathReachability is where a node asks a peer to connect to its kubelet API. Members of system:nodes may GET it.
	PathReachability = "/tripod/v1/reachability"
	// PathRegistry has the supply's images below it. Nodes may pull.
	PathRegistry = "/v2/"
)

// Config says what a Server serves and from where. Store, Proposer, Leaser,
// EtcdSocket, AdvertiseAddress and PKI are required.
type Config struct {
	// Store and Proposer are the local state and the order of writes.
	Store    *store.Store
	Proposer store.Proposer
	// Leaser grants and renews the leases of events and of live peers.
	Leaser store.Leaser
	// MayBePartitioned tells, while there is no leader, whether the other peers may
	// be serving without this one. It may be nil.
	MayBePartitioned func(context.Context) bool
	// MayBeSlow is asked when a read index is late. While it returns true, the peer stays ready and keeps its watches.
	// It may be nil.
	MayBeSlow func() bool
	// EtcdSocket is the path of the unix socket where this process serves the
	// etcd API without authentication. Only the NodePort allocator uses it.
	EtcdSocket string

	// BindAddress is the address to listen on. Empty means every address.
	BindAddress string
	// Port is the port to listen on and to advertise. Zero means DefaultPort.
	Port int
	// AdvertiseAddress is this peer's IP address as other hosts reach it; it
	// is the peer's endpoint in the `kubernetes` Service.
	AdvertiseAddress string
	// Also is one more socket to serve on, on BindAddress's port; the port is then
	// opened with SO_REUSEPORT. Nil: none. New takes it over.
	Also net.Listener
	// PKI holds the certificates and keys of this peer.
	PKI pki.Dir

	// ServiceCIDR is the range of ClusterIPs, or one of each family with a comma; its
	// first address is the `kubernetes` Service. Empty means the default of IPv4.
	ServiceCIDR string
	// NodePorts is the range of node ports, as FIRST-LAST. Empty means
	// DefaultNodePorts.
	NodePorts string

	// RuntimeDir receives the files that upstream wants to read its
	// configuration from. Required; made when missing.
	RuntimeDir string
	// AuditLog is the file of the audit log. Empty means no audit log.
	AuditLog string
	// Options are the operator's.
	Options
	// Security is the cluster's security settings. The zero value is the legacy profile.
	Security security.Settings
	// Version is the Kubernetes version that /version tells. Empty means
	// DefaultVersion.
	Version string
	// EmulatedVersion is the minor version whose API is served. Zero means the latest. It applies to the whole process.
	EmulatedVersion kubeversion.Minor
	// ObservePrerelease gets each external request for an enabled alpha or beta API. It must not block. It may be nil.
	ObservePrerelease func(resource schema.GroupVersionResource, user string)
	// DefersWrite reports whether external clients must retry their writes to a resource later. It may be nil.
	DefersWrite func(schema.GroupVersionResource) bool
	// CheckServed returns the reason for which every request for a resource must be refused, or nil. It may be nil.
	CheckServed func(schema.GroupResource) error

	// PodEvictionWait is how long the pods of a node that is not ready or not
	// reachable stay bound to it when they say nothing else by a toleration, in
	// whole seconds. Nil means upstream's five minutes. The setting is the
	// process's, not the server's.
	PodEvictionWait *time.Duration

	// Handlers are served beside the API, by path, behind its authentication
	// and authorization: a request needs the verb on the path as a
	// non-resource URL. The handler finds the user in the request's context.
	// A path that ends with a slash stands for all below it.
	Handlers map[string]http.Handler
	// Streams are the paths of Handlers whose requests last: they end by themselves when the Server is to stop, have no
	// timeout, and take no other request's turn.
	Streams []string
	// Before gets every request before anybody has asked whose it is; may be nil.
	Before func(next http.Handler) http.Handler
	// ReadyChecks make readyz fail, by name. They are called for every
	// request of readyz and must return at once.
	ReadyChecks map[string]func() error
	// HoldNodes is called once, when the server has loaded its caches. The routine requests and heartbeats of nodes wait until it
	// returns, so it must return before a controller can mark a node as lost. It may be nil.
	HoldNodes func(context.Context)
	// Components are what the API's componentstatuses tells of beside the store, by
	// name, with a check each.
	Components map[string]func() error
	// PreinstalledCRDs names the CRDs that controld installs and that manifests include too. A request to create one of
	// them replaces the stored CRD if the policy allows it and the user may update that CRD.
	PreinstalledCRDs map[string]ReplacePolicy

	// ObserveLatency gets the duration of each resource request that is not long-running. It may be nil.
	ObserveLatency func(seconds float64)
	// ObserveHeartbeat gets a node's name when one of its heartbeats has been authenticated, even if the request then
	// fails. It must not block. It may be nil.
	ObserveHeartbeat func(node string)
	// ObserveAudit gets each audit event, except those of dry-run deletions. It must not block, or keep or modify the
	// event. It may be nil.
	ObserveAudit func(*audit.Event)
	// ObserveCertificate gets the accepted client certificate of each connection. It must not block. It may be nil.
	ObserveCertificate func(*x509.Certificate)

	// SecretCipher encrypts the Secrets that EncryptionConfig does not. It may be nil.
	SecretCipher SecretCipher

	// Compaction is the time between compactions of the store's history.
	// Zero means DefaultCompaction; negative turns it off here, for
	// an operator who compacts by other means.
	Compaction time.Duration
}

// settings is a Config with its defaults, parsed.
type settings struct {
	Config
	bind        net.IP
	advertise   net.IP
	serviceCIDR networks.Ranges
	nodePorts   utilnet.PortRange
	nodes       nodeStorage // filled while the chain is built
	podSecurity defaultPodSecurity
}

func (c Config) complete() (*settings, error) {
	s := &settings{Config: c, podSecurity: defaultPodSecurity{store: c.Store}}
	orDefault(&s.Port, DefaultPort)
	orDefault(&s.ServiceCIDR, networks.Default(networks.IPv4).Services.String())
	orDefault(&s.NodePorts, DefaultNodePorts)
	orDefault(&s.Version, DefaultVersion)
	orDefault(&s.EmulatedVersion, kubeversion.Built)
	orDefault(&s.Compaction, DefaultCompaction)
	orDefault(&s.ReloadInterval, DefaultReloadInterval)

	var errs []error
	if s.Store == nil || s.Proposer == nil || s.Leaser == nil {
		errs = append(errs, errors.New("store, proposer and leaser are required"))
	}
	for _, r := range []struct{ name, value string }{
		{"etcd socket", s.EtcdSocket},
		{"PKI directory", string(s.PKI)},
		{"runtime directory", s.RuntimeDir},
		{"advertise address", s.AdvertiseAddress},
	} {
		if r.value == "" {
			errs = append(errs, fmt.Errorf("%s is required", r.name))
		}
	}
	s.bind = net.IPv4zero
	if s.BindAddress != "" {
		if s.bind = net.ParseIP(s.BindAddress); s.bind == nil {
			errs = append(errs, fmt.Errorf("bind address %q is not an IP address", s.BindAddress))
		}
	}
	if s.advertise = net.ParseIP(s.AdvertiseAddress); s.AdvertiseAddress != "" && s.advertise == nil {
		errs = append(errs, fmt.Errorf("advertise address %q is not an IP address", s.AdvertiseAddress))
	}
	if cidr, err := networks.ParseRanges(s.ServiceCIDR); err != nil {
		errs = append(errs, fmt.Errorf("service CIDR: %w", err))
	} else {
		s.serviceCIDR = cidr
	}
	if pr, err := utilnet.ParsePortRange(s.NodePorts); err != nil {
		errs = append(errs, fmt.Errorf("node port range %q: %w", s.NodePorts, err))
	} else {
		s.nodePorts = *pr
	}
	if err := s.Options.Validate(); err != nil {
		errs = append(errs, err)
	}
	for path := range s.Handlers {
		if !strings.HasPrefix(path, "/") {
			errs = append(errs, fmt.Errorf("handler path %q does not begin with /", path))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("API server configuration: %w", err)
	}
	return s, nil
}

func orDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}
