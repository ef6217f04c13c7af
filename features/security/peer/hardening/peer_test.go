package hardening_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/nodefeed"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/features/security/securityapi"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const peerTimeout = 5 * time.Minute

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// runningPeer is a real peer on the loopback interface. A process can run only one.
type runningPeer struct {
	cfg    peer.Config
	pki    pki.Dir
	admin  *peer.Admin
	exited chan struct{}
}

func startPeer(t *testing.T, s security.Settings) runningPeer {
	dir, err := os.MkdirTemp("", "peer") // t.TempDir is too long for socket paths
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	p := runningPeer{peer.Default(), pki.Dir(filepath.Join(dir, "pki")), peer.NewAdmin(filepath.Join(dir, "run/admin.sock")), make(chan struct{})}
	p.cfg.ListenAddress, p.cfg.StateDir = "127.0.0.1", dir
	p.cfg.SnapshotDirectory, p.cfg.AuditLog = filepath.Join(dir, "snapshots"), filepath.Join(dir, "audit.log")
	for _, port := range []*int{&p.cfg.APIPort, &p.cfg.EtcdPort, &p.cfg.PeerPort} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		*port = l.Addr().(*net.TCPAddr).Port
		must(t, l.Close())
	}
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(p.pki))
	must(t, security.Save(dir, s))
	id, err := peer.NewID()
	must(t, err)
	// The API server requires a non-loopback address. Nothing dials it, because there is no other peer.
	must(t, peer.WriteIdentity(dir, peer.Identity{ID: id, Name: "a", Address: "192.0.2.1", First: true, Phase: peer.PhaseInit, Cluster: peer.DefaultCluster()}))
	ctx, stop := context.WithCancel(t.Context())
	t.Cleanup(func() { stop(); <-p.exited })
	kubelog.RedirectToDefault() // The test's clients log too, and start at the same time as the peer.
	go func() {
		defer close(p.exited)
		if err := daemon.Run(ctx, p.cfg, daemon.Options{Version: "test", Log: slog.New(slog.DiscardHandler), RuntimeDir: filepath.Join(dir, "run")}); err != nil {
			t.Errorf("the peer failed: %v", err)
		}
	}()
	poll.UntilNoError(t, peerTimeout, "the peer passes the preflight check", func() error {
		if t.Failed() {
			t.FailNow()
		}
		r, err := securityapi.NewClient(p.admin).Harden(ctx, securityapi.HardenRequest{TLSMinVersion: "1.3", DryRun: true})
		if len(r.Blockers) > 0 {
			return errors.New(r.Blockers[0])
		}
		return err
	}, poll.Every(200*time.Millisecond))
	return p
}

func (p runningPeer) client(t *testing.T, user, group string) *kubernetes.Clientset {
	ca, err := p.pki.Authority()
	must(t, err)
	cert, key, err := ca.Issue(pki.Leaf{CommonName: user, Organizations: []string{group}, Client: true}, time.Now())
	must(t, err)
	kube, err := kubernetes.NewForConfig(&rest.Config{
		Host:            fmt.Sprint("https://127.0.0.1:", p.cfg.APIPort),
		TLSClientConfig: rest.TLSClientConfig{CAFile: p.pki.CACert(), ServerName: pki.ServerName, CertData: cert, KeyData: key},
	})
	must(t, err)
	return kube
}

func TestPeer_AppliesCISProfileAndRestartsForChange(t *testing.T) {
	settings := security.Settings{Profile: security.CIS}
	p := startPeer(t, settings)
	kube := p.client(t, "tester", "system:masters")

	t.Run("profiling is off", func(t *testing.T) {
		for _, path := range []string{"/debug/pprof/heap", "/debug/flags"} {
			if _, err := kube.RESTClient().Get().AbsPath(path).DoRaw(t.Context()); !apierrors.IsNotFound(err) {
				t.Errorf("%s: got %v, want 404", path, err)
			}
		}
	})
	t.Run("dry runs change nothing", p.checkDryRuns)
	t.Run("a join token can be deleted", p.checkTokenDeletion)
	t.Run("only AEAD ciphers", func(t *testing.T) {
		pair, err := tls.LoadX509KeyPair(p.pki.EtcdClient().Cert, p.pki.EtcdClient().Key)
		must(t, err)
		for _, port := range []int{p.cfg.APIPort, p.cfg.EtcdPort} {
			for suite, want := range map[uint16]bool{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA: false, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256: true} {
				conn, err := tls.Dial("tcp", fmt.Sprint("127.0.0.1:", port), &tls.Config{
					InsecureSkipVerify: true, Certificates: []tls.Certificate{pair}, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{suite},
				})
				if err == nil {
					conn.Close()
				}
				if (err == nil) != want {
					t.Errorf("port %d, %s: got %v, want accepted = %t", port, tls.CipherSuiteName(suite), err, want)
				}
			}
		}
	})
	t.Run("Pod Security exempts only kube-system", func(t *testing.T) {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: "p"}, Spec: corev1.PodSpec{HostPID: true, Containers: []corev1.Container{{Name: "c", Image: "none"}}}}
		for namespace, allowed := range map[string]bool{"default": false, "kube-system": true} {
			poll.UntilNoError(t, peerTimeout, "the default ServiceAccount exists", func() error {
				_, err := kube.CoreV1().ServiceAccounts(namespace).Get(t.Context(), "default", metav1.GetOptions{})
				return err
			})
			_, err := kube.CoreV1().Pods(namespace).Create(t.Context(), pod, metav1.CreateOptions{})
			if (err == nil) != allowed || err != nil && !strings.Contains(err.Error(), "violates PodSecurity") {
				t.Errorf("%s: got %v, want allowed = %t", namespace, err, allowed)
			}
		}
	})
	t.Run("reads of ConfigMaps are audited", func(t *testing.T) {
		_, err := kube.CoreV1().ConfigMaps("audited").List(t.Context(), metav1.ListOptions{})
		must(t, err)
		poll.UntilNoError(t, time.Minute, "the audit log has the request", func() error {
			log, err := os.ReadFile(p.cfg.AuditLog)
			if err == nil && !strings.Contains(string(log), "/audited/configmaps") {
				return errors.New("the request is missing")
			}
			return err
		})
	})
	t.Run("nodes read the settings", func(t *testing.T) {
		b, err := p.client(t, "system:node:n", "system:nodes").RESTClient().Get().AbsPath(security.Path).DoRaw(t.Context())
		must(t, err)
		if got, err := security.Decode(b); err != nil || got != security.NewRecord(settings) {
			t.Errorf("got %s, %v; want %s", b, err, settings)
		}
	})
	t.Run("the node feed sends settings, readiness and new CAs", func(t *testing.T) {
		feed := nodefeed.NewReceiver(slog.Default())
		go feed.NewInformer(p.client(t, "system:node:n", "system:nodes").CoreV1()).RunWithContext(t.Context())
		var got nodefeed.Settings
		poll.Until(t, peerTimeout, "the node has all settings from a ready peer", func() bool {
			got, _ = feed.Settings()
			return feed.PeerReadyWithin(0) && got.Security != nil && got.Trust != nil && got.Networks != nil && got.Time != nil && got.Supply != nil
		})
		if *got.Security != security.NewRecord(settings) || got.Networks.CheckComplete() != nil {
			t.Errorf("got %+v and the networks %s, want %s", got.Security, got.Networks, settings)
		}
		must(t, securityapi.NewClient(p.admin).RotateAuthorities(t.Context()))
		poll.Until(t, peerTimeout, "the node has the new CAs, and the root CA ConfigMap has the same bundle", func() bool {
			now, _ := feed.Settings()
			published, err := kube.CoreV1().ConfigMaps("default").Get(t.Context(), "kube-root-ca.crt", metav1.GetOptions{})
			return err == nil && now.Trust.Generation == got.Trust.Generation+1 && published.Data["ca.crt"] == now.Trust.Bundle
		})
	})

	_, err := securityapi.NewClient(p.admin).Harden(t.Context(), securityapi.HardenRequest{TLSMinVersion: "1.3"})
	must(t, err)
	select {
	case <-p.exited:
	case <-time.After(peerTimeout):
		t.Fatal("the peer did not exit to apply the settings")
	}
	settings.TLSMinVersion = "1.3"
	if got, err := security.Load(p.cfg.StateDir); err != nil || got != settings {
		t.Errorf("got %s, %v; want %s", got, err, settings)
	}
}
