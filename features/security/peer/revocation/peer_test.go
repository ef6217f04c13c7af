package revocation_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	certv1 "k8s.io/api/certificates/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const timeout = 3 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runningPeer is a real peer on the loopback interface. A process can run only one.
type runningPeer struct {
	peer.Config
	pki   pki.Dir
	admin *peer.Admin
	root  *kubernetes.Clientset
}

func TestPeer_RecordsAndRevokesCertificates(t *testing.T) {
	p := startPeer(t)
	t.Run("a user", p.checkUser)
	t.Run("a node", p.checkNode)
	t.Run("the administrator", p.checkAdmin)
}

func startPeer(t *testing.T) runningPeer {
	dir, err := os.MkdirTemp("", "peer") // t.TempDir is too long for socket paths.
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := runningPeer{Config: peer.Default(), pki: pki.Dir(filepath.Join(dir, "pki")), admin: peer.NewAdmin(filepath.Join(dir, "run/admin.sock"))}
	p.ListenAddress, p.StateDir, p.SnapshotDirectory, p.AuditLog = "127.0.0.1", dir, filepath.Join(dir, "snapshots"), filepath.Join(dir, "audit.log")
	for _, port := range []*int{&p.APIPort, &p.EtcdPort, &p.PeerPort} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		*port = l.Addr().(*net.TCPAddr).Port
		must(t, l.Close())
	}
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(p.pki))
	must(t, security.Save(dir, security.Settings{Profile: security.Standard}))
	id, err := peer.NewID()
	must(t, err)
	// The API server requires a non-loopback address. Nothing dials it, because there is no other peer.
	must(t, peer.WriteIdentity(dir, peer.Identity{ID: id, Name: "a", Address: "192.0.2.1", First: true, Phase: peer.PhaseInit, Cluster: peer.DefaultCluster()}))
	p.root = client(t, p.unrecorded(t, "tester", "system:masters"))
	exited := make(chan error)
	t.Cleanup(func() { must(t, <-exited) })
	kubelog.RedirectToDefault() // The test's clients log too, and start at the same time as the peer.
	go func(ctx context.Context) {
		exited <- daemon.Run(ctx, p.Config, daemon.Options{Version: "test", Log: slog.New(slog.DiscardHandler), RuntimeDir: filepath.Join(dir, "run")})
	}(t.Context())
	poll.UntilNoError(t, timeout, "the peer is ready", func() error { return p.root.RESTClient().Get().AbsPath("/readyz").Do(t.Context()).Error() })
	return p
}

func (p runningPeer) config(cert, key []byte) *rest.Config {
	tls := rest.TLSClientConfig{CAFile: p.pki.CACert(), ServerName: pki.ServerName, CertData: cert, KeyData: key}
	return &rest.Config{Host: fmt.Sprint("https://127.0.0.1:", p.APIPort), TLSClientConfig: tls, QPS: -1}
}

// unrecorded signs a certificate as 0.2.0 does.
func (p runningPeer) unrecorded(t *testing.T, user string, groups ...string) *rest.Config {
	ca, err := p.pki.Authority()
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: user, Organizations: groups, Client: true}, time.Now())
	must(t, err)
	return p.config(cert, key)
}

func client(t *testing.T, config *rest.Config) *kubernetes.Clientset {
	c, err := kubernetes.NewForConfig(config)
	must(t, err)
	return c
}

// submit creates a CSR, and returns it with its private key.
func submit(t *testing.T, requester *kubernetes.Clientset, signer, user, group string) (*certv1.CertificateSigningRequest, []byte) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	keyPEM, err := pki.EncodeKey(key)
	must(t, err)
	der, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: user, Organization: []string{group}}}, key)
	must(t, err)
	csr, err := requester.CertificatesV1().CertificateSigningRequests().Create(t.Context(), &certv1.CertificateSigningRequest{
		ObjectMeta: metav1.ObjectMeta{GenerateName: "test-"},
		Spec: certv1.CertificateSigningRequestSpec{
			SignerName: signer, Usages: []certv1.KeyUsage{certv1.UsageClientAuth}, Request: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST", Bytes: der}),
		},
	}, metav1.CreateOptions{})
	must(t, err)
	return csr, keyPEM
}

// awaitCertificate returns the credential of a CSR, or the reason and message of its refusal.
func (p runningPeer) awaitCertificate(t *testing.T, name string, key []byte) (config *rest.Config, refusal error) {
	t.Helper()
	poll.Until(t, timeout, "the CSR is decided", func() bool {
		csr, err := p.root.CertificatesV1().CertificateSigningRequests().Get(t.Context(), name, metav1.GetOptions{})
		must(t, err)
		for _, c := range csr.Status.Conditions {
			if c.Type != certv1.CertificateApproved {
				refusal = errors.New(c.Reason + ": " + c.Message)
			}
		}
		config = p.config(csr.Status.Certificate, key)
		return refusal != nil || len(csr.Status.Certificate) > 0
	})
	return config, refusal
}

func wantError(t *testing.T, what string, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("%s: got %v, want an error with %q", what, err, text)
	}
}

func wantAccepted(t *testing.T, config *rest.Config) {
	t.Helper()
	must(t, client(t, config).RESTClient().Get().AbsPath("/api").Do(t.Context()).Error())
}

// wantRevoked also checks the registry, and that the client is told the reason.
func wantRevoked(t *testing.T, what string, config *rest.Config, reason string) {
	t.Helper()
	for _, path := range []string{"/api", "/v2/", "/tripod/v1/authorities"} {
		var result rest.Result
		poll.Until(t, timeout, "the peer answers", func() bool { // It may be closing the connection.
			result = client(t, config).RESTClient().Get().AbsPath(path).Do(t.Context())
			return result.Error() == nil || apierrors.IsUnauthorized(result.Error())
		})
		if result.Error() == nil || !strings.Contains(fmt.Sprint(result.Warnings()), reason) {
			t.Errorf("%s, %s: got %v and the warnings %v, want a refusal with %q", what, path, result.Error(), result.Warnings(), reason)
		}
	}
}

// wantListed waits until a user's certificates have the given sources and states.
func (p runningPeer) wantListed(t *testing.T, user string, want ...string) {
	t.Helper()
	poll.UntilEqual(t, timeout, "the list has the certificates of "+user, fmt.Sprint(want), func() string {
		all, err := hostapi.Call(t.Context(), p.admin, securityapi.CredentialsRoute, hostapi.None{})
		must(t, err)
		var got []string
		for _, c := range all {
			if c.User == user {
				got = append(got, fmt.Sprintf("%s:%s", c.Source, c.State))
			}
		}
		return fmt.Sprint(slices.Sorted(slices.Values(got)))
	})
}

func (p runningPeer) wantInTimeline(t *testing.T, object, message string) {
	t.Helper()
	poll.Until(t, timeout, "the timeline has "+message, func() bool {
		return slices.ContainsFunc(timeline.Read(p.StateDir).Entries, func(e timeline.Entry) bool { return e.Object == object && strings.HasPrefix(e.Message, message) })
	})
}
