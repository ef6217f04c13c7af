package secretstore_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/auth/jointoken"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, what string, check func() error) {
	t.Helper()
	poll.UntilNoError(t, 2*time.Minute, what, check, poll.Every(200*time.Millisecond))
}

// legacyPeer is a real peer on the loopback interface that never restarts, because a process can run only one.
type legacyPeer struct{ peer.Config }

func (p legacyPeer) path(name string) string { return filepath.Join(p.StateDir, name) }
func (p legacyPeer) address() string         { return fmt.Sprint("127.0.0.1:", p.APIPort) }

func startLegacyPeer(t *testing.T) legacyPeer {
	dir, err := os.MkdirTemp("", "peer") // t.TempDir is too long for socket paths.
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := legacyPeer{peer.Default()}
	p.ListenAddress, p.StateDir = "127.0.0.1", dir
	p.SnapshotDirectory, p.AuditLog = p.path("snapshots"), p.path("audit.log")
	for _, port := range []*int{&p.APIPort, &p.EtcdPort, &p.PeerPort} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		*port = l.Addr().(*net.TCPAddr).Port
		must(t, l.Close())
	}
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(pki.Dir(p.path("pki"))))
	id, err := peer.NewID()
	must(t, err)
	// The API server requires a non-loopback address. Nothing dials it, because there is no other peer.
	must(t, peer.WriteIdentity(dir, peer.Identity{ID: id, Name: "a", Address: "192.0.2.1", First: true, Phase: peer.PhaseInit, Cluster: peer.DefaultCluster()}))
	exited := make(chan error)
	t.Cleanup(func() { must(t, <-exited) })
	kubelog.RedirectToDefault() // The test's clients log too, and start at the same time as the peer.
	go func(ctx context.Context) {
		exited <- daemon.Run(ctx, p.Config, daemon.Options{
			Version: "test", Log: slog.New(slog.DiscardHandler), RuntimeDir: p.path("run"),
			Load: func() (peer.Config, error) { return p.Config, errors.New("the test forbids a restart") },
		})
	}(t.Context())
	return p
}

// client authenticates with a token, or as a member of system:masters if that is nil.
func (p legacyPeer) client(t *testing.T, token *pki.Token) *kubernetes.Clientset {
	dir := pki.Dir(p.path("pki"))
	config := &rest.Config{Host: "https://" + p.address(), TLSClientConfig: rest.TLSClientConfig{CAFile: dir.CACert(), ServerName: pki.ServerName}}
	if token != nil {
		config.BearerToken = token.Bearer()
	} else {
		ca, err := dir.Authority()
		must(t, err)
		config.CertData, config.KeyData, err = ca.Issue(pki.Leaf{CommonName: "admin", Organizations: []string{"system:masters"}, Client: true}, time.Now())
		must(t, err)
	}
	return kubernetes.NewForConfigOrDie(config)
}

// registerPeerToken returns a pre-shared token once the discovery route accepts it.
func (p legacyPeer) registerPeerToken(t *testing.T) *pki.Token {
	token, err := pki.NewToken(pki.RolePeer, "")
	must(t, err)
	_, err = membershipapi.NewClient(peer.NewAdmin(p.path("run/admin.sock"))).RegisterToken(t.Context(), membershipapi.PresharedTokenRequest{Token: jointoken.Preshared(token), TTL: time.Hour})
	must(t, err)
	await(t, "discovery accepts the token", func() error { _, err := jointoken.Resolve(t.Context(), token, p.address(), nil); return err })
	return &token
}

func (p legacyPeer) wantJoin(t *testing.T, token *pki.Token, want int) {
	t.Helper()
	client := p.client(t, token).RESTClient().(*rest.RESTClient).Client
	body := strings.NewReader(`{"id": "2", "name": "b", "address": "192.0.2.2", "peerPort": 2380}`)
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "https://"+p.address()+membershipapi.JoinPath, body)
	must(t, err)
	request.Header.Set(peer.JoinKubernetesHeader, kubeversion.Built.String())
	response, err := client.Do(request)
	must(t, err)
	defer response.Body.Close()
	if response.StatusCode != want {
		t.Errorf("got status %d (%v), want %d", response.StatusCode, peer.DecodeAnswer(response, nil), want)
	}
}

func TestPeer_HardeningMovesTokensAndApplicationsOutOfAPI(t *testing.T) {
	p, ctx := startLegacyPeer(t), t.Context()
	core := p.client(t, nil).CoreV1()
	secrets, configMaps := core.Secrets(metav1.NamespaceSystem), core.ConfigMaps(metav1.NamespaceDefault)
	install := func(name string) {
		must(t, os.MkdirAll(p.ApplicationsDir(), 0o755))
		must(t, os.WriteFile(filepath.Join(p.ApplicationsDir(), "shop.yaml"), []byte("apiVersion: v1\nkind: ConfigMap\nmetadata: {name: "+name+"}\n"), 0o600))
		await(t, "the application is applied", func() error { _, err := configMaps.Get(ctx, name, metav1.GetOptions{}); return err })
	}
	install("old")
	_, err := secrets.Get(ctx, "application-shop", metav1.GetOptions{})
	must(t, err)
	oldToken := p.registerPeerToken(t)
	p.wantJoin(t, oldToken, http.StatusOK)
	p.wantJoin(t, nil, http.StatusOK)

	etcd, err := clientv3.NewFromURL("unix://" + p.path("run/etcd.sock"))
	must(t, err)
	defer etcd.Close()
	record, err := json.Marshal(security.NewRecord(security.Settings{Profile: security.Standard}))
	must(t, err)
	_, err = etcd.Put(ctx, security.Key, string(record))
	must(t, err)

	install("new")
	await(t, "the object that the migrated record lists is pruned", func() error {
		if _, err := configMaps.Get(ctx, "old", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
			return fmt.Errorf("got %v, want NotFound", err)
		}
		return nil
	})
	if _, err := secrets.Get(ctx, "application-shop", metav1.GetOptions{}); !apierrors.IsNotFound(err) {
		t.Errorf("got %v for the record's Secret, want NotFound", err)
	}

	p.wantJoin(t, oldToken, http.StatusForbidden)
	p.wantJoin(t, nil, http.StatusForbidden)
	token := p.registerPeerToken(t)
	p.wantJoin(t, token, http.StatusOK)
	await(t, "the join is audited under the token's ID", func() error {
		if log, err := os.ReadFile(p.AuditLog); !strings.Contains(string(log), `"username":"system:bootstrap:`+token.ID) {
			return errors.Join(err, errors.New("the user is not in the log"))
		}
		return nil
	})
	placeholder, err := secrets.Get(ctx, "bootstrap-token-"+token.ID, metav1.GetOptions{})
	must(t, err)
	must(t, secrets.Delete(ctx, placeholder.Name, metav1.DeleteOptions{}))
	placeholder.ResourceVersion = ""
	_, err = secrets.Create(ctx, placeholder, metav1.CreateOptions{}) // The API server ignores the UID.
	must(t, err)
	p.wantJoin(t, token, http.StatusUnauthorized)
}
