package cis

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/siteconfig"
	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/store"
)

// PeerRoute returns a peer's state to the peer that runs an audit.
var PeerRoute = hostapi.Define[hostapi.None, *PeerState](hostapi.Spec{Path: "/tripod/v1/cis", Listener: hostapi.PeerAPI, Caller: hostapi.Authorized})

// PeerState is what a peer observes about itself. It holds no secrets.
type PeerState struct {
	// UID and GID are those of the controld process.
	UID             uint32          `json:"uid"`
	GID             uint32          `json:"gid"`
	DataDirs        []evidence.File `json:"dataDirs"`
	PKIFiles        []evidence.File `json:"pkiFiles"`
	KubeconfigFiles []evidence.File `json:"kubeconfigFiles"`
	UnitFiles       []evidence.File `json:"unitFiles"`
	ConfigFiles     []evidence.File `json:"configFiles"`
	AuditLogFiles   []evidence.File `json:"auditLogFiles"`

	Options evidence.APIServer `json:"options"`
	API     httpsProbe         `json:"api"`
	Etcd    mutualTLSProbe     `json:"etcd"`
	Raft    mutualTLSProbe     `json:"raft"`
	// OtherListeners are the TCP sockets of the process apart from the API, etcd and Raft ports.
	OtherListeners []netip.AddrPort `json:"otherListeners"`
	// ProfilingStatus is the HTTP status of an administrator's request for the profiling index.
	ProfilingStatus int `json:"profilingStatus"`

	// ServingPublicKey is the key of the verified certificate on the API port, in PKIX DER form.
	ServingPublicKey     []byte       `json:"servingPublicKey"`
	KubeletClient        verification `json:"kubeletClient"`
	KubeletCA            verification `json:"kubeletCA"`
	TokenSigningKey      verification `json:"tokenSigningKey"`
	PublishedCA          verification `json:"publishedCA"`
	ControllerIdentities verification `json:"controllerIdentities"`

	// StoredSecrets counts the Secrets in this peer's store by encryption provider.
	StoredSecrets map[string]int    `json:"storedSecrets"`
	PodAdmission  []podAdmission    `json:"podAdmission"`
	LeaderTasks   []peer.DutyStatus `json:"leaderTasks"`
}

// PeerInspector observes the peer in whose process it runs.
type PeerInspector struct {
	StateDir    string
	PKI         pki.Dir
	Kubeconfigs []string // the paths of the administrators' kubeconfigs
	ConfigFiles []string // controld.yaml, its directory and the files that it names
	// Address is the peer's advertised IP address, which its certificates name.
	Address                     string
	APIPort, EtcdPort, RaftPort int

	Store       *store.Store
	Client      kubernetes.Interface // an administrator's client of this peer's API server
	Options     evidence.APIServer
	LeaderTasks func() []peer.DutyStatus
	// ControllerConfig returns the client configuration that a controller gets on this peer.
	ControllerConfig func(name string) (*rest.Config, error)
}

// Inspect collects the peer's state.
func (i *PeerInspector) Inspect(ctx context.Context) (*PeerState, error) {
	credentials, err := newProbeCredentials(i.PKI)
	if err != nil {
		return nil, err
	}
	s := &PeerState{
		UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), Options: i.Options,
		DataDirs:             append(evidence.Stat(i.StateDir, filepath.Join(i.StateDir, "raft")), evidence.StatExisting(siteconfig.Dir(i.StateDir))...),
		PKIFiles:             evidence.StatTree(string(i.PKI)),
		KubeconfigFiles:      evidence.StatExisting(i.Kubeconfigs...),
		UnitFiles:            evidence.StatUnits(evidence.SystemdUnitDirs, "controld*"),
		ConfigFiles:          evidence.StatExisting(i.ConfigFiles...),
		AuditLogFiles:        evidence.Stat(i.Options.AuditLog),
		KubeletClient:        verified(i.verifyKubeletClient(credentials.roots)),
		TokenSigningKey:      verified(i.verifyTokenSigningKey()),
		ControllerIdentities: verified(i.verifyControllerIdentities(ctx)),
	}
	_, err = loadPool(i.Options.KubeletCA)
	s.KubeletCA = verified(err)
	if err := i.inspectPorts(ctx, s, credentials); err != nil {
		return nil, err
	}
	if s.ProfilingStatus, err = profilingStatus(ctx, i.Client); err != nil {
		return nil, fmt.Errorf("request the profiling index: %w", err)
	}
	if s.StoredSecrets, err = countStoredSecrets(i.Store); err != nil {
		return nil, err
	}
	if s.PodAdmission, err = probePodAdmission(ctx, i.Client); err != nil {
		return nil, err
	}
	s.LeaderTasks = i.LeaderTasks()
	return s, nil
}

// profilingStatus takes the status from the error, because client-go's Result has none for a plain-text error response.
func profilingStatus(ctx context.Context, client kubernetes.Interface) (int, error) {
	_, err := client.CoreV1().RESTClient().Get().AbsPath("/debug/pprof/").DoRaw(ctx)
	if err == nil {
		return http.StatusOK, nil
	}
	if status, ok := errors.AsType[*apierrors.StatusError](err); ok {
		return int(status.Status().Code), nil
	}
	return 0, err
}

func (i *PeerInspector) inspectPorts(ctx context.Context, s *PeerState, c probeCredentials) error {
	listeners, err := evidence.Listeners()
	if err != nil {
		return err
	}
	for _, l := range listeners {
		if !slices.Contains([]int{i.APIPort, i.EtcdPort, i.RaftPort}, int(l.Port())) {
			s.OtherListeners = append(s.OtherListeners, l)
		}
	}
	api := endpoint{address: i.dialAddress(listeners, i.APIPort), serverName: pki.ServerName, roots: c.roots}
	chain, err := api.servingChain(ctx, tls.Certificate{})
	if err == nil {
		s.API, err = probeHTTPS(ctx, api, "/api/v1/namespaces/kube-system/secrets/cis-audit-probe", c)
	}
	if err != nil {
		return fmt.Errorf("probe the API port: %w", err)
	}
	s.ServingPublicKey = chain[0].RawSubjectPublicKeyInfo
	s.PublishedCA = verified(i.verifyPublishedCA(ctx, chain))
	s.Raft = probeMutualTLS(ctx, i.dialAddress(listeners, i.RaftPort), i.Address, i.PKI.PeerCACert(), i.PKI.Peer(), c)
	s.Etcd = mutualTLSProbe{Disabled: true}
	if address := i.dialAddress(listeners, i.EtcdPort); address != "" {
		s.Etcd = probeMutualTLS(ctx, address, i.Address, i.PKI.EtcdCACert(), i.PKI.EtcdClient(), c)
	}
	return nil
}

// dialAddress returns an address that reaches this process on port, or "" if it does not listen there. It prefers the
// peer's own address, because another socket may be bound to the virtual IP, which can belong to another peer.
func (i *PeerInspector) dialAddress(listeners []netip.AddrPort, port int) (address string) {
	for _, l := range listeners {
		if int(l.Port()) != port {
			continue
		}
		if l.Addr().IsUnspecified() || l.Addr().String() == i.Address {
			return hostport.Join(i.Address, port)
		}
		address = l.String()
	}
	return address
}

func (i *PeerInspector) verifyKubeletClient(roots *x509.CertPool) error {
	pair, err := tls.LoadX509KeyPair(i.Options.KubeletClientCert, i.Options.KubeletClientKey)
	if err != nil {
		return err
	}
	chain, err := x509.ParseCertificates(slices.Concat(pair.Certificate...))
	if err != nil {
		return err
	}
	return verifyChain(chain, roots, x509.ExtKeyUsageClientAuth)
}

func (i *PeerInspector) verifyTokenSigningKey() error {
	data, err := os.ReadFile(i.PKI.SAKey())
	if err != nil {
		return err
	}
	key, err := pki.ParseKey(data)
	if err != nil {
		return err
	}
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	if err == nil && !containsKey(i.Options.TokenPublicKeys, public) {
		return fmt.Errorf("the API server does not trust the key in %s", i.PKI.SAKey())
	}
	return err
}

func containsKey(keys [][]byte, key []byte) bool {
	return slices.ContainsFunc(keys, func(k []byte) bool { return bytes.Equal(k, key) })
}

// verifyPublishedCA verifies the API's certificate chain with each CA bundle that pods receive.
func (i *PeerInspector) verifyPublishedCA(ctx context.Context, chain []*x509.Certificate) error {
	var bundles *corev1.ConfigMapList
	// In a cluster that was just created, the controllers may not have published a bundle yet.
	err := delay.PollFor(ctx, 200*time.Millisecond, probeTimeout, func(ctx context.Context) (done bool, err error) {
		bundles, err = i.Client.CoreV1().ConfigMaps("").List(ctx, metav1.ListOptions{FieldSelector: "metadata.name=kube-root-ca.crt"})
		return err == nil && len(bundles.Items) > 0, err
	})
	if err != nil {
		return fmt.Errorf("found no ConfigMap kube-root-ca.crt: %w", err)
	}
	for _, bundle := range bundles.Items {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(bundle.Data["ca.crt"]))
		if err := verifyChain(chain, roots, x509.ExtKeyUsageServerAuth); err != nil {
			return fmt.Errorf("the ConfigMap %s/%s does not verify the API's certificate: %w", bundle.Namespace, bundle.Name, err)
		}
	}
	return nil
}

// sampledControllers are the controllers whose credentials the audit tests.
var sampledControllers = []string{"deployment", "job", "namespace"}

// verifyControllerIdentities asks the API server which user the credentials of each sampled controller authenticate.
func (i *PeerInspector) verifyControllerIdentities(ctx context.Context) error {
	seen := map[string]bool{}
	for _, name := range sampledControllers {
		config, err := i.ControllerConfig(name)
		if err != nil {
			return err
		}
		client, err := kubernetes.NewForConfig(config)
		if err != nil {
			return err
		}
		review, err := client.AuthenticationV1().SelfSubjectReviews().Create(ctx, &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
		if err != nil {
			return fmt.Errorf("look up the user of the %s controller: %w", name, err)
		}
		user := review.Status.UserInfo
		if slices.Contains(user.Groups, mastersGroup) {
			return fmt.Errorf("the %s controller acts as %s in the group %s", name, user.Username, mastersGroup)
		}
		if seen[user.Username] {
			return errors.New("several controllers act as " + user.Username)
		}
		seen[user.Username] = true
	}
	return nil
}

func countStoredSecrets(s *store.Store) (map[string]int, error) {
	counts := map[string]int{}
	request := &pb.RangeRequest{Key: []byte("/registry/secrets/"), RangeEnd: []byte("/registry/secrets0"), Limit: 1000}
	for {
		page, err := s.Range(request)
		if err != nil {
			return nil, fmt.Errorf("read the stored Secrets: %w", err)
		}
		for _, kv := range page.Kvs {
			counts[evidence.EncryptionProvider(kv.Value)]++
		}
		if !page.More {
			return counts, nil
		}
		request.Key = slices.Concat(page.Kvs[len(page.Kvs)-1].Key, []byte{0})
	}
}
