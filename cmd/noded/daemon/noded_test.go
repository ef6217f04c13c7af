package daemon

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/nodeagent/config"
	"github.com/tripod-cluster/tripod/nodeagent/feature"
)

// TestMain runs the tests in a network namespace of their own.
func TestMain(m *testing.M) { nettest.Main(m) }

// problemsOf returns the problems that the daemon derives from the fields of s.
func problemsOf(s Status, now time.Time) []string {
	s.Health = append(s.runtimeWarnings(), s.componentWarnings(now)...)
	return s.Problems()
}

func TestStatus_ListsEveryProblem(t *testing.T) {
	healthy := Status{Running: true, Joined: true, Ready: "True"}
	healthy.ServingCert = healthy.ServingCert.AddDate(1, 0, 0)
	if p := problemsOf(healthy, time.Time{}); len(p) != 0 {
		t.Errorf("healthy node: got problems %v, want none", p)
	}
	bad := Status{Running: true, Ready: "False (NetworkNotReady: x)", Network: "no route", Proxy: "stuck", DNS: "port taken", RuntimeProblem: "gone", SyncLoop: "hangs"}
	if p := problemsOf(bad, time.Time{}); len(p) != 7 {
		t.Errorf("got %d problems, want 7: %v", len(p), p)
	}
}

func TestStatus_ExpiredCertificates(t *testing.T) {
	now := time.Date(2027, 6, 1, 0, 0, 0, 0, time.UTC)
	s := Status{ClientCert: now.Add(time.Hour), ServingCert: now.Add(time.Hour)}
	if p := s.CertificateProblems(now); len(p) != 0 {
		t.Errorf("valid certificates: got problems %v, want none", p)
	}
	p := health.Messages(s.CertificateProblems(now.Add(2 * time.Hour)))
	if len(p) != 2 || !strings.Contains(p[0], "noded join TOKEN@HOST") || !strings.Contains(p[0], "timedatectl") {
		t.Errorf("got %v, want two problems, with advice to rejoin and to check the clock", p)
	}
}

func TestSameProxyConfig_IgnoresUnusedSettings(t *testing.T) {
	a := config.Default().Proxy
	b := a
	b.Scheduler = "lc"
	if !sameProxyConfig(a, b) {
		t.Error("scheduler changed in nftables mode: got different, want same")
	}
	a.Mode, b.Mode = "ipvs", "ipvs"
	if sameProxyConfig(a, b) {
		t.Error("scheduler changed in ipvs mode: got same, want different")
	}
	b = a
	b.Mode = "iptables"
	if sameProxyConfig(a, b) {
		t.Error("mode changed: got same, want different")
	}
	b = a
	b.NodePortAddresses = []string{"192.0.2.0/24"}
	if sameProxyConfig(a, b) {
		t.Error("NodePort addresses changed: got same, want different")
	}
}

// testNode returns a node that may restart.
func testNode(cfg config.Config) *feature.Node {
	return &feature.Node{Name: "n1", Log: slog.New(slog.DiscardHandler), Informers: informers.NewSharedInformerFactory(&fake.Clientset{}, 0),
		Config: func() config.Config { return cfg }, CheckNextStart: func() error { return nil }}
}
