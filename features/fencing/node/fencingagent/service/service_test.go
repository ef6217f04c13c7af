package service

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/fencing/agentapi"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/transport"
	"github.com/tripod-cluster/tripod/features/fencing/node/fencingagent/watchdog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/nodeagent/bootstrap"
	"github.com/tripod-cluster/tripod/nodeagent/config"
)

func TestMain(m *testing.M) { nettest.Main(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newCA(t *testing.T) *pki.Authority {
	ca, err := pki.NewAuthority("test", time.Now())
	must(t, err)
	return ca
}

// writeNodeState writes the files of a joined node. Of its three peers, the first is frozen and the second is down.
func writeNodeState(t *testing.T, dir string, ca *pki.Authority, name string) string {
	cert, key, err := ca.Issue(pki.Leaf{CommonName: bootstrap.UserPrefix + name, Organizations: []string{bootstrap.NodesGroup}, DNSNames: []string{name}, Client: true, Server: true}, time.Now())
	paths, pair := bootstrap.Paths{Root: dir}, slices.Concat(cert, key)
	must(t, errors.Join(err, os.MkdirAll(dir+"/pki", 0o700), os.WriteFile(paths.CA(), ca.CertPEM(), 0o600),
		os.WriteFile(paths.ClientCert(), pair, 0o600), os.WriteFile(paths.ServingCert(), pair, 0o600),
		os.WriteFile(paths.Peers(), []byte(`{"seeds":["127.0.0.1:6441","127.0.0.1:6442","[::1]:6443"]}`), 0o600)))
	return dir
}

func loadCredentials(t *testing.T, dir string) *transport.Credentials {
	credentials := transport.NewCredentials(dir)
	must(t, credentials.Reload())
	return credentials
}

func startWitness(t *testing.T, ca *pki.Authority) (*witnessServer, fencing.WitnessRef) {
	dir := writeNodeState(t, t.TempDir(), ca, "witness")
	ref, credentials := fencing.WitnessRef{Node: "witness", Address: "[::1]:10262"}, loadCredentials(t, dir)
	s := &witnessServer{settings: settings{StateDir: dir, Port: 10262}, credentials: credentials, client: transport.NewClient(credentials), announce: func(id string, _ int) { ref.ID = id }}
	must(t, s.ensureStarted(t.Context()))
	return s, ref
}

type controlPlane struct {
	mu       sync.Mutex
	witness  fencing.WitnessRef
	lease    fencing.Lease
	suspects fencing.SuspectReport
}

func (c *controlPlane) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.URL.Path == fencing.SuspectsRoute.Path {
		_ = json.NewDecoder(r.Body).Decode(&c.suspects)
		return
	}
	var req fencing.SyncRequest
	decodeErr := json.NewDecoder(r.Body).Decode(&req)
	next, _, err := fencing.Sync(c.lease, req, []fencing.WitnessRef{c.witness}, rand.Text())
	if err = errors.Join(decodeErr, err); err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	c.lease = next
	_ = json.NewEncoder(w).Encode(fencing.SyncResponse{Lease: next, Enabled: true, SyncAfterSeconds: 1})
}

func (c *controlPlane) waitFor(t *testing.T, what string, condition func() bool) {
	t.Helper()
	poll.Until(t, time.Minute, what, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return condition()
	})
}

func startControlPlane(t *testing.T, ca *pki.Authority, witness fencing.WitnessRef) *controlPlane {
	c := &controlPlane{witness: witness}
	frozen, err := net.Listen("tcp", "127.0.0.1:6441")
	must(t, err)
	server := loadCredentials(t, writeNodeState(t, t.TempDir(), ca, "kubernetes")).NewServer(c)
	listener, err := tls.Listen("tcp", "[::1]:6443", server.TLSConfig)
	must(t, err)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { must(t, errors.Join(server.Close(), frozen.Close())) })
	return c
}

func TestRun_LeaseLifecycleWithTheKernelAndTLS(t *testing.T) {
	prerequisite.Programs(t, "nft")
	if nettest.ParallelProcess(t) {
		return
	}
	stage, ca := nettest.NewStage(t), newCA(t)
	stage.Far.Serve("udp", 80)
	connected := func() bool { return stage.A.Probe("udp", stage.Far.IP+":80").Fail == "" }
	_, witness := startWitness(t, ca)
	plane := startControlPlane(t, ca, witness)

	cfg := config.Default()
	cfg.StateDir, cfg.Fencing.Watchdog = writeNodeState(t, t.TempDir(), ca, "holder"), watchdog.None
	t.Chdir(t.TempDir()) // A socket's path must be short.
	const runtimeDir = "run"
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	run := func() error {
		return Run(ctx, runtimeDir, func() (config.Config, error) { return cfg, nil }, slog.Default(), &fakeHost{state: StateRunning})
	}
	result := make(chan error, 1)
	go func() { result <- run() }()

	agent := agentapi.NewClient(filepath.Join(runtimeDir, "agent.sock"))
	pod := agentapi.Pod{UID: "a", Addresses: []netip.Addr{netip.MustParseAddr(stage.A.IP)}, UnknownStorage: true}
	var status agentapi.Status
	poll.UntilNoError(t, time.Minute, "the agent accepts the pods", func() (err error) {
		status, err = agent.SetWorkloads(ctx, agentapi.Workloads{Enabled: true, Pods: []agentapi.Pod{pod}})
		return err
	})
	plane.waitFor(t, "the lease is armed", func() bool { return plane.lease.Armed && plane.lease.Report.WitnessID != "" })
	poll.Until(t, time.Minute, "the pod is connected", connected)
	must(t, CheckReset(runtimeDir))
	if err := run(); err == nil || !strings.Contains(err.Error(), "already running") {
		t.Errorf("a second agent returned %v", err)
	}

	plane.mu.Lock()
	plane.lease.State = fencing.Fenced
	plane.mu.Unlock()
	poll.Until(t, time.Minute, "the agent asks for a cleanup", func() bool {
		var err error
		status, err = agent.Status(ctx, status.Version)
		must(t, err)
		return status.Cleanup != ""
	})
	plane.waitFor(t, "the witness reports the silent holder", func() bool { return len(plane.suspects.Leases) == 1 })
	if connected() || CheckReset(runtimeDir) == nil {
		t.Error("a lost lease must cut the pod off and prevent a reset")
	}
	_, err := agent.ReportCleanup(ctx, agentapi.CleanupReport{Lease: status.Cleanup, Done: true})
	must(t, err)
	plane.waitFor(t, "a new lease is armed", func() bool { return plane.lease.Revocable() })
	poll.Until(t, time.Minute, "the pod is connected again", connected)

	_, err = agent.SetWorkloads(ctx, agentapi.Workloads{Enabled: true})
	must(t, err)
	stop()
	must(t, <-result)
	plane.waitFor(t, "the lease is released", func() bool { return !plane.lease.Armed })
	if tables, err := exec.Command("nft", "list", "tables").CombinedOutput(); err != nil || len(tables) > 0 {
		t.Errorf("got the tables %q, %v, want none", tables, err)
	}
	if _, err := agent.Status(t.Context(), ""); !errors.Is(err, agentapi.ErrNotRunning) {
		t.Errorf("got %v, want ErrNotRunning", err)
	}
}

func TestWitnessServer_FollowsTheCertificateFiles(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	ca, nextCA := newCA(t), newCA(t)
	server, witness := startWitness(t, ca)
	dir := writeNodeState(t, t.TempDir(), ca, "holder")
	credentials := loadCredentials(t, dir)
	client := transport.NewClient(credentials)
	check := func(what string, ref fencing.WitnessRef, want bool) {
		t.Helper()
		if got, err := client.Renew(t.Context(), ref, "lease"); got != want {
			t.Errorf("%s: got %v, %v, want %v", what, got, err, want)
		}
	}
	check("the same CA", witness, true)
	check("another node at the address", fencing.WitnessRef{Node: "other", ID: witness.ID, Address: witness.Address}, false)

	writeNodeState(t, server.settings.StateDir, nextCA, "witness")
	must(t, errors.Join(server.credentials.Reload(), os.WriteFile(dir+"/ca.crt", nextCA.CertPEM(), 0o600), credentials.Reload()))
	check("a client of a retired CA", witness, false)

	writeNodeState(t, dir, nextCA, "holder")
	must(t, errors.Join(os.WriteFile(dir+"/ca.crt", ca.CertPEM(), 0o600), credentials.Reload()))
	check("a server of an unknown CA", witness, false)

	writeNodeState(t, dir, nextCA, "holder")
	must(t, errors.Join(credentials.Reload(), os.RemoveAll(dir)))
	if credentials.Reload() == nil {
		t.Error("missing files were not reported")
	}
	check("the new CA, with the files lost since", witness, true)
}

func TestReload_NewNodeMayWaitForItsServingCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := writeNodeState(t, t.TempDir(), newCA(t), "new")
		serving := loadCredentials(t, dir)
		must(t, os.Remove(bootstrap.Paths{Root: dir}.ServingCert()))
		if err := serving.Reload(); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("after the loss of the certificate: got %v, want a missing file", err)
		}
		waiting := loadCredentials(t, dir)
		time.Sleep(time.Minute)
		if err := waiting.Reload(); !errors.Is(err, os.ErrNotExist) || waiting.CanServe() {
			t.Errorf("after a minute without a certificate: got %v, want a missing file", err)
		}
	})
}

func TestLoadSettings_SurvivesAnInvalidConfiguration(t *testing.T) {
	dir := t.TempDir()
	load := func(text string) (settings, error, error) {
		return loadSettings(dir, func() (config.Config, error) { return config.Parse([]byte(text)) })
	}
	for _, invalid := range []string{"port: 0", "watchdog: /dev/sda", "watchdog: off", "allowedPorts: [70000]"} {
		if _, _, err := load("fencing: {" + invalid + "}"); err == nil || !strings.Contains(err.Error(), "fencing.") {
			t.Errorf("%s: got %v, want an error that names the key", invalid, err)
		}
	}
	_, problem, err := load("fencing: {allowedPorts: [2222]}")
	must(t, errors.Join(problem, err))
	if s, problem, err := load("fencing: ["); err != nil || problem == nil || s.Port != fencing.DefaultWitnessPort || !slices.Contains(s.TCPPorts, 2222) {
		t.Errorf("got %+v, %v, %v, want the previous settings and a problem", s, problem, err)
	}
}
