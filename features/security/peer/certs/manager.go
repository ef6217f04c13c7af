package certs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/operation"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/peerapi"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/localapi"
	"github.com/tripod-cluster/tripod/controlplane/operations"
	"github.com/tripod-cluster/tripod/controlplane/readiness"
	"github.com/tripod-cluster/tripod/controlplane/seal"
	"github.com/tripod-cluster/tripod/features/security/authorities"
	"github.com/tripod-cluster/tripod/features/security/peer/encryption"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/raftfsm"
	"github.com/tripod-cluster/tripod/store"
)

// Raft is the part of raftfsm.Node that this package uses.
type Raft interface {
	IsLeader() bool
	Members() []raftfsm.Member
}

// Config holds the dependencies of a Manager. All fields except EncryptionConfig are required.
type Config struct {
	Host
	Raft             Raft
	Store            *store.Store
	Proposer         store.Proposer
	Sync             *readiness.StoreSync
	API              *localapi.Handle
	Operations       *operations.Registry
	Ready            func() bool              // whether this peer is serving
	MemberNames      func() map[string]string // peer names by ID
	EncryptionConfig string                   // path of the EncryptionConfiguration file
}

// Manager keeps this peer's CAs in sync with the cluster, and reports the certificates of peers and nodes.
type Manager struct {
	Config
	// Rotator maintains the CAs in the sealed document and in the PKI directory.
	Rotator *authorities.CARotator

	// loadedEncryptionConfig is the encryption configuration that the API server last accepted. Only Rotator accesses it,
	// through encryptionConfigIfLoaded, and it serializes those calls.
	loadedEncryptionConfig []byte
	caChanged              atomic.Pointer[chan struct{}]
}

// NewManager returns a Manager. The caller runs its Rotator.
func NewManager(c Config) *Manager {
	m := &Manager{Config: c}
	changed := make(chan struct{})
	m.caChanged.Store(&changed)
	m.Rotator = authorities.New(authorities.Config{
		Store: c.Store, Proposer: c.Proposer, Dir: c.PKI, Peer: c.Identity.ID, Name: c.Identity.Name, Cluster: c.Identity.Cluster,
		Encryption: m.encryptionConfigIfLoaded, Leading: c.Raft.IsLeader, Serves: c.Ready, Members: c.MemberNames,
		Nodes: m.nodesByCAGeneration, Adopted: m.onCAChange, Log: c.Log,
		EncryptionToSeal: (&encryption.OperatorKeyRetainer{Store: c.Store}).ConfigToSeal,
	})
	return m
}

// CAChanged returns a channel that is closed after the next change of this peer's CAs.
func (m *Manager) CAChanged() <-chan struct{} { return *m.caChanged.Load() }

// onCAChange reissues this peer's certificates and then signals CAChanged.
func (m *Manager) onCAChange() error {
	next := make(chan struct{})
	defer close(*m.caChanged.Swap(&next))
	return m.Ensure()
}

// NodeCertificates returns the certificates that each node reports. The list is nil for a node that reports none.
func (m *Manager) NodeCertificates(ctx context.Context) ([]securityapi.Certificates, error) {
	client, err := m.API.Client()
	if err != nil {
		return nil, err
	}
	l, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	out := make([]securityapi.Certificates, 0, len(l.Items))
	for i := range l.Items {
		n := securityapi.Certificates{Name: l.Items[i].Name}
		if json.Unmarshal([]byte(l.Items[i].Annotations[pki.CertificatesAnnotation]), &n.Certificates) != nil {
			n.Certificates = nil
		}
		out = append(out, n)
	}
	return out, nil
}

// nodesByCAGeneration maps each CA generation to the nodes that hold certificates issued by it. A node that does not report
// its certificates is listed under every generation.
func (m *Manager) nodesByCAGeneration(ctx context.Context) (map[int][]string, error) {
	nodes, err := m.NodeCertificates(ctx)
	if err != nil {
		return nil, err
	}
	known, err := m.PKI.Generations()
	if err != nil {
		return nil, err
	}
	out := map[int][]string{}
	for _, g := range known {
		for _, n := range nodes {
			if n.Certificates == nil || slices.ContainsFunc(n.Certificates, func(c pki.Certificate) bool { return c.Generation == g.Number }) {
				out[g.Number] = append(out[g.Number], "node "+n.Name)
			}
		}
	}
	return out, nil
}

// encryptionConfigIfLoaded returns the EncryptionConfiguration file if the API server has loaded it, and nil otherwise.
func (m *Manager) encryptionConfigIfLoaded() []byte {
	if m.EncryptionConfig == "" {
		return nil
	}
	b, err := inputlimit.File.ReadFile(m.EncryptionConfig)
	if err != nil {
		return nil // `controld status` reports this error
	}
	// Asking the API server gathers all metrics of the process, so ask only after the file has changed.
	if !bytes.Equal(b, m.loadedEncryptionConfig) {
		if s := m.API.Encryption(); s == nil || s.Problem != "" {
			return nil
		}
		m.loadedEncryptionConfig = b
	}
	return b
}

// Routes returns the routes for CAs, certificates and the recovery key, and those that other hosts call.
func (m *Manager) Routes() []hostapi.Handler {
	return []hostapi.Handler{
		hostapi.Handle(peerapi.TrustRoute, func(context.Context, hostapi.None) (pki.Trust, error) { return m.PKI.Trust() }),
		hostapi.Handle(securityapi.CertificatesRoute, hostapi.NoRequest(m.allCertificates)),
		hostapi.Handle(securityapi.CreateCSRRoute, m.createCSR),
		hostapi.Handle(securityapi.ImportCertificatesRoute, m.importSiteCertificates),
		hostapi.Handle(securityapi.ChangeAPINamesRoute, m.changeAPINames),
		hostapi.Handle(securityapi.CancelCSRRoute, hostapi.NoResponse(func(ctx context.Context, _ hostapi.None) error {
			return m.Rotator.Change(ctx, authorities.CARequestCancellation)
		})),
		hostapi.Handle(securityapi.SetRecoveryKeyRoute, hostapi.NoResponse(func(ctx context.Context, q securityapi.RecoveryKeyRequest) error {
			return m.Rotator.SetRecovery(ctx, seal.RecoveryRecipient{Public: q.Public, AuthenticationKey: q.AuthenticationKey})
		})),
		hostapi.Handle(securityapi.RotateCAsRoute, hostapi.NoResponse(func(ctx context.Context, q securityapi.RotationQuery) error {
			if q.SelfSigned {
				return m.startRotation(ctx, q.TokenAlgorithm, authorities.SelfSignedRotation)
			}
			return m.startRotation(ctx, q.TokenAlgorithm, authorities.Rotation)
		})),
		hostapi.Handle(securityapi.RetireCAsRoute, hostapi.NoResponse(func(ctx context.Context, _ hostapi.None) error {
			return m.Rotator.Change(ctx, authorities.Retirement)
		})),
	}
}

// allCertificates returns the cluster's CAs and the certificates that peers and nodes report.
func (m *Manager) allCertificates(ctx context.Context) (securityapi.AllCertificates, error) {
	var out securityapi.AllCertificates
	known, err := m.PKI.Generations()
	if err != nil {
		return out, err
	}
	for _, g := range known {
		out.Authorities = append(out.Authorities, securityapi.Authority{Generation: g.Number, Made: g.Made, Ends: g.Ends()})
	}
	out.SiteChain, out.CSRPending, out.APINames = describeSiteChain(known[0]), len(known[0].NextCAKey) > 0, known[0].Bundle.APINames
	if err := m.Sync.WaitForInitialSync(ctx); err != nil {
		// Expired certificates can be the reason why there is no quorum, so show this peer's from its files.
		own, readErr := m.PKI.Certificates()
		out.Peers, out.NodesError = []securityapi.Certificates{{Name: m.Identity.Name, Certificates: own}}, "only this peer is shown: "+err.Error()
		return out, readErr
	}
	rs, err := m.Rotator.Reports()
	if err != nil {
		return out, err
	}
	for _, member := range m.Raft.Members() {
		c := securityapi.Certificates{Name: member.Name}
		if i := slices.IndexFunc(rs, func(r authorities.Report) bool { return r.ID == member.ID.String() }); i >= 0 {
			c.Certificates = rs[i].Certificates
		}
		out.Peers = append(out.Peers, c)
	}
	if out.Nodes, err = m.NodeCertificates(ctx); err != nil {
		out.NodesError = err.Error()
	}
	return out, nil
}

// Status returns the state of the CAs for `controld status`.
func (m *Manager) Status() peer.AuthoritiesStatus {
	var s peer.AuthoritiesStatus
	known, err := m.PKI.Generations()
	if err != nil {
		s.Problem = err.Error()
		return s
	}
	s.Generation, s.Ends = known[0].Number, known[0].Ends()
	if chain := describeSiteChain(known[0]); len(chain) > 0 {
		s.SiteCertificate = slices.MinFunc(chain, func(a, b peer.SiteCertificate) int { return a.Ends.Compare(b.Ends) })
	}
	doc, err := m.Rotator.Document()
	switch {
	case err != nil:
		s.Problem = err.Error()
	case doc != nil: // nil until the leader has created the document
		if s.RecoveryKeys = len(doc.Recovery); s.RecoveryKeys > 0 {
			s.RecoveryPublicKey = doc.Recovery[0]
		}
	}
	return s
}

// Feature renews certificates and rotates the CAs.
func (m *Manager) Feature() feature.Feature {
	return feature.Feature{
		Tasks:        []feature.Task{{Name: "certificates", Run: m.Renew}, {Name: "CA rotation", Run: m.Rotator.Run}},
		LeaderTasks:  []feature.LeaderTask{{Name: "retired-authorities", Run: m.PruneRetiredCAs}},
		Routes:       m.Routes(),
		NodeSettings: m.AddNodeSettings,
		Operations:   feature.Operations{operation.CARotation: m.Unfinished},
		Status:       func(s *peer.Status) { s.CertificatesExpire = m.FirstExpiry() },
		Details: func(_ context.Context, s *peer.Status) []health.Warning {
			s.Authorities = m.Status()
			return nil
		},
	}
}

// HasRecoveryKey reports whether the cluster's keys are also encrypted for a recovery key.
func (m *Manager) HasRecoveryKey() bool {
	document, err := m.Rotator.Document()
	return err == nil && document != nil && len(document.Recovery) > 0
}
