package controlplane

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/controlplane/authorities"
	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/pki"
)

// renewEvery is the interval between checks of this peer's certificates. It is short so that certificates issued under
// a wrong clock are replaced soon after the clock is corrected.
const renewEvery = time.Minute

// certificates issues the certificates that are missing or due for renewal. If a CA has expired, the existing
// certificates are kept, so that the peers can still authenticate each other and rotate the CA.
func (p *Peer) certificates() error {
	svc, err := p.id.Cluster.FirstServiceIP()
	if err != nil {
		return err
	}
	h := pki.Host{Name: p.id.Name, ID: p.id.ID, ServiceIP: svc, Addresses: []net.IP{net.ParseIP(p.id.Address)}}
	if v := net.ParseIP(p.id.Cluster.VIP); v != nil {
		h.Addresses = append(h.Addresses, v)
	}
	made, err := pki.EnsureHost(p.pki, h, time.Now())
	if len(made) > 0 {
		p.log.Info("issued certificates", "names", made)
	}
	if errors.Is(err, pki.ErrEnded) {
		p.log.Warn("cannot renew certificates", "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("certificates of this peer: %w", err)
	}
	return nil
}

// renew renews the certificates when they are due, until ctx is cancelled. Servers reload them for each connection.
func (p *Peer) renew(ctx context.Context) error {
	t := time.NewTicker(renewEvery)
	defer t.Stop()
	told := ""
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		err := p.certificates()
		switch {
		case err == nil:
			told = ""
		case err.Error() != told:
			told = err.Error()
			p.log.Error("cannot renew certificates; retrying every minute", "error", err)
		}
	}
}

// mutual returns the server and client configurations for mutual TLS, given a key pair and the path of a CA file.
func mutual(f pki.Files, ca string) (server, client *tls.Config, err error) {
	pair, err := tls.LoadX509KeyPair(f.Cert, f.Key)
	if err != nil {
		return nil, nil, fmt.Errorf("load certificate: %w", err)
	}
	pem, err := os.ReadFile(ca)
	if err != nil {
		return nil, nil, fmt.Errorf("read CA: %w", err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return nil, nil, fmt.Errorf("%s holds no certificate", ca)
	}
	server = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: pool}
	client = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, RootCAs: pool}
	return server, client, nil
}

// peerTLS returns the TLS configurations for Raft connections. They tolerate an expired or not yet valid peer CA,
// because the peers must connect in order to rotate it: the current time is clamped to the CA's validity period.
func (p *Peer) peerTLS() (server, client *tls.Config, err error) {
	server, client, err = mutual(p.pki.Peer(), p.pki.PeerCACert())
	if err != nil {
		return nil, nil, err
	}
	b, err := os.ReadFile(p.pki.PeerCACert())
	if err != nil {
		return nil, nil, fmt.Errorf("read CA: %w", err)
	}
	ca, err := pki.ParseCert(b)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", p.pki.PeerCACert(), err)
	}
	within := func() time.Time { return pki.Within(ca, time.Now()) }
	server.Time, client.Time = within, within
	return server, client, nil
}

func (p *Peer) newAuthorities() *authorities.Keeper {
	c := make(chan struct{})
	p.replaced.Store(&c)
	return authorities.New(authorities.Config{
		Store: p.store, Proposer: p.writes, Dir: p.pki, Peer: p.id.ID, Name: p.id.Name, Cluster: p.id.Cluster,
		Encryption: p.encryptionFile, Leading: p.node.IsLeader, Serves: p.serves,
		Members: func() map[string]string {
			m := map[string]string{}
			for _, x := range p.node.Members() {
				m[x.ID.String()] = x.Name
			}
			return m
		},
		Nodes: p.nodeGenerations, Log: p.log,
		Adopted: func() error {
			next := make(chan struct{})
			defer close(*p.replaced.Swap(&next))
			return p.certificates()
		},
	})
}

// untilReplaced wraps f so that it restarts whenever this peer's CAs change. Controllers sign with, and publish, the
// CAs that they were started with.
func (t *leadership) untilReplaced(f func(context.Context, func()) error) func(context.Context, func()) error {
	return func(ctx context.Context, ready func()) error {
		for {
			replaced := *t.peer.replaced.Load()
			t.reg = prometheus.NewRegistry() // the scheduler cannot register its metrics twice in one registry
			t.peer.termMetrics.current.Store(t.reg)
			once, cancel := context.WithCancel(ctx)
			go func() {
				defer cancel()
				select {
				case <-replaced:
				case <-once.Done():
				}
			}()
			err := f(once, ready)
			cancel()
			select {
			case <-replaced:
				if ctx.Err() == nil {
					continue
				}
			default:
			}
			return err
		}
	}
}

// serveTrust returns the CA bundle to any authenticated API user.
func (p *Peer) serveTrust(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet {
		peer.WriteRefusal(w, http.StatusMethodNotAllowed, errors.New("only GET is allowed"))
		return
	}
	t, err := p.pki.Trust()
	answer(w, t, err)
}

// nodeCertificates returns the certificates that each node reports. The list is nil for a node that reports none.
func (p *Peer) nodeCertificates(ctx context.Context) ([]peer.Certificates, error) {
	client, err := p.client()
	if err != nil {
		return nil, err
	}
	l, err := client.CoreV1().Nodes().List(ctx, metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		return nil, fmt.Errorf("list nodes: %w", err)
	}
	out := make([]peer.Certificates, 0, len(l.Items))
	for i := range l.Items {
		n := peer.Certificates{Name: l.Items[i].Name}
		if json.Unmarshal([]byte(l.Items[i].Annotations[pki.CertificatesAnnotation]), &n.Certificates) != nil {
			n.Certificates = nil
		}
		out = append(out, n)
	}
	return out, nil
}

// nodeGenerations maps each CA generation to the nodes that hold certificates issued by it. A node that does not report
// its certificates is listed under every generation.
func (p *Peer) nodeGenerations(ctx context.Context) (map[int][]string, error) {
	nodes, err := p.nodeCertificates(ctx)
	if err != nil {
		return nil, err
	}
	known, err := p.pki.Generations()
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

// encryptionFile returns the EncryptionConfiguration file if the API server has loaded it, and nil otherwise.
func (p *Peer) encryptionFile() []byte {
	if p.cfg.EncryptionConfig == "" {
		return nil
	}
	b, err := os.ReadFile(p.cfg.EncryptionConfig)
	if err != nil {
		return nil // `controld status` reports this error
	}
	// Asking the API server gathers all metrics of the process, so ask only after the file has changed.
	if !bytes.Equal(b, p.inForce) {
		if s := p.encryption(); s == nil || s.Problem != "" {
			return nil
		}
		p.inForce = b
	}
	return b
}

// handleCertificates registers the admin routes for CAs, certificates and the recovery key.
func (p *Peer) handleCertificates(mux *http.ServeMux) {
	mux.HandleFunc("POST /v1/recovery-key", func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Public string }
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 4096)).Decode(&q); err != nil {
			peer.WriteRefusal(w, http.StatusBadRequest, fmt.Errorf("read request: %w", err))
			return
		}
		answer(w, struct{}{}, p.authorities.SetRecovery(r.Context(), q.Public))
	})
	mux.HandleFunc("GET /v1/certificates", func(w http.ResponseWriter, r *http.Request) {
		c, err := p.allCertificates(r.Context())
		answer(w, c, err)
	})
	mux.HandleFunc("POST /v1/certificates/rotate", func(w http.ResponseWriter, r *http.Request) {
		answer(w, struct{}{}, p.authorities.Change(r.Context(), authorities.Rotation))
	})
	mux.HandleFunc("POST /v1/certificates/retire", func(w http.ResponseWriter, r *http.Request) {
		answer(w, struct{}{}, p.authorities.Change(r.Context(), authorities.Retirement))
	})
}

// allCertificates returns the cluster's CAs and the certificates that peers and nodes report.
func (p *Peer) allCertificates(ctx context.Context) (peer.AllCertificates, error) {
	var out peer.AllCertificates
	known, err := p.pki.Generations()
	if err != nil {
		return out, err
	}
	for _, g := range known {
		out.Authorities = append(out.Authorities, peer.Authority{Generation: g.Number, Made: g.Made, Ends: g.Ends()})
	}
	if err := p.sync.loaded(ctx); err != nil {
		// Expired certificates can be the reason why there is no quorum, so show this peer's from its files.
		own, readErr := p.pki.Certificates()
		out.Peers, out.NodesError = []peer.Certificates{{Name: p.id.Name, Certificates: own}}, "only this peer is shown: "+err.Error()
		return out, readErr
	}
	rs, err := p.authorities.Reports()
	if err != nil {
		return out, err
	}
	for _, m := range p.node.Members() {
		c := peer.Certificates{Name: m.Name}
		if i := slices.IndexFunc(rs, func(r authorities.Report) bool { return r.ID == m.ID.String() }); i >= 0 {
			c.Certificates = rs[i].Certificates
		}
		out.Peers = append(out.Peers, c)
	}
	if out.Nodes, err = p.nodeCertificates(ctx); err != nil {
		out.NodesError = err.Error()
	}
	return out, nil
}

// authoritiesStatus returns the state of the CAs for `controld status`.
func (p *Peer) authoritiesStatus() peer.AuthoritiesStatus {
	var s peer.AuthoritiesStatus
	known, err := p.pki.Generations()
	if err != nil {
		s.Problem = err.Error()
		return s
	}
	s.Generation, s.Ends = known[0].Number, known[0].Ends()
	doc, err := p.authorities.Document()
	switch {
	case err != nil:
		s.Problem = err.Error()
	case doc != nil: // nil until the leader has created the document
		s.RecoveryKeys = len(doc.Recovery)
	}
	return s
}

// firstExpiry returns the earliest expiry time of this peer's certificates.
func (p *Peer) firstExpiry() time.Time {
	certs, err := p.pki.Certificates()
	if err != nil {
		return time.Time{} // the renewal loop logs this error
	}
	var first time.Time
	for _, c := range certs {
		if first.IsZero() || c.Ends.Before(first) {
			first = c.Ends
		}
	}
	return first
}
