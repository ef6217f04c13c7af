package kubectlplugin

import (
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/features/login/directory/slapdtest"
	"github.com/tripod-cluster/tripod/features/login/loginapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeconfigfile"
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

// site is a real peer with the default settings, and a real directory. A process can run only one peer.
type site struct {
	directory       slapdtest.Server
	address, caHash string
	auditLog        string
	socket          *peer.Admin
	adminFile       string
	admin           *kubernetes.Clientset
}

func TestPlugin_AgainstAPeer(t *testing.T) {
	s := startSite(t)
	t.Run("login", s.testLogin)
	t.Run("terminal", s.testLoginOnATerminal)
	t.Run("refusals", s.testRefusals)
	t.Run("revocation", s.testRevocation)
	t.Run("auditor", s.testAuditorRole)
	t.Run("search", s.testSearch)
	t.Run("outage", s.testDirectoryOutage)
}

func startSite(t *testing.T) site {
	dir, err := os.MkdirTemp("", "peer") // t.TempDir is too long for socket paths.
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := site{directory: slapdtest.Start(t), auditLog: filepath.Join(dir, "audit.log"), adminFile: filepath.Join(dir, "admin.kubeconfig")}
	cfg := peer.Default()
	cfg.ListenAddress, cfg.StateDir, cfg.SnapshotDirectory, cfg.AuditLog, cfg.LDAP = "127.0.0.1", dir, filepath.Join(dir, "snapshots"), s.auditLog, s.directory.Config
	for _, port := range []*int{&cfg.APIPort, &cfg.EtcdPort, &cfg.PeerPort} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		*port = l.Addr().(*net.TCPAddr).Port
		must(t, l.Close())
	}
	s.address, s.socket = fmt.Sprint("127.0.0.1:", cfg.APIPort), peer.NewAdmin(filepath.Join(dir, "run", "admin.sock"))
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	keys := pki.Dir(filepath.Join(dir, "pki"))
	must(t, bundle.Write(keys))
	must(t, security.Save(dir, security.Settings{Profile: security.Standard}))
	id, err := peer.NewID()
	must(t, err)
	// The API server requires a non-loopback address. Nothing dials it, because there is no other peer.
	must(t, peer.WriteIdentity(dir, peer.Identity{ID: id, Name: "a", Address: "192.0.2.1", First: true, Phase: peer.PhaseInit, Cluster: peer.DefaultCluster()}))
	slog.SetDefault(slog.New(slog.DiscardHandler))
	kubelog.RedirectToDefault() // The test's clients log too, and start at the same time as the peer.
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		if err := daemon.Run(t.Context(), cfg, daemon.Options{Version: "test", Log: slog.Default(), RuntimeDir: filepath.Join(dir, "run")}); err != nil {
			t.Errorf("the peer has failed: %v", err)
		}
	})
	await(t, "the peer to serve", func() error {
		status, err := s.socket.Status(t.Context())
		if err == nil && !status.Ready {
			return fmt.Errorf("it waits for %s", status.Waiting)
		}
		return err
	})
	check, err := hostapi.Call(t.Context(), s.socket, loginapi.CheckRoute, loginapi.CheckQuery{Name: "BOB"})
	if err != nil || check.Directories[0].Error != "" || fmt.Sprint(check.User, check.Groups) != "ldap:bob[ldap:auditors]" {
		t.Fatalf("got %+v, %v from the check, want bob's groups", check, err)
	}
	s.caHash = check.CAHash
	ca, err := keys.Authority()
	must(t, err)
	kubeconfig, err := pki.AdminKubeconfig(ca, "https://"+s.address, "admin", time.Now())
	must(t, err)
	must(t, os.WriteFile(s.adminFile, kubeconfig, 0o600))
	s.admin = clientOf(t, s.adminFile)
	return s
}

func await(t *testing.T, what string, check func() error) {
	t.Helper()
	poll.UntilNoError(t, 2*time.Minute, what, check, poll.Every(100*time.Millisecond))
}

func configOf(t *testing.T, kubeconfig string) *rest.Config {
	t.Helper()
	config, err := kubeconfigfile.RESTConfig(kubeconfig)
	must(t, err)
	config.QPS = -1
	return config
}

func clientOf(t *testing.T, kubeconfig string) *kubernetes.Clientset {
	t.Helper()
	return kubernetes.NewForConfigOrDie(configOf(t, kubeconfig))
}

// run runs the plugin without a terminal, and returns both of its outputs.
func run(t *testing.T, kubeconfig, input string, args ...string) (string, error) {
	var out strings.Builder
	c := root()
	c.SetIn(strings.NewReader(input))
	c.SetOut(&out)
	c.SetErr(&out)
	c.SetArgs(append(args, "--kubeconfig", kubeconfig))
	err := c.ExecuteContext(t.Context())
	return out.String(), err
}

func (s site) tryLogin(t *testing.T, kubeconfig, name, password string, flags ...string) (string, error) {
	return run(t, kubeconfig, password+"\n", append([]string{"login", name, "--server", s.address, "--ca-hash", s.caHash, "--password-stdin"}, flags...)...)
}

// logIn returns a new kubeconfig.
func (s site) logIn(t *testing.T, name string) string {
	t.Helper()
	kubeconfig := filepath.Join(t.TempDir(), ".kube", "config")
	_, err := s.tryLogin(t, kubeconfig, name, slapdtest.Password)
	must(t, err)
	return kubeconfig
}
