package nodeprobe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/nftables/expr"
	"github.com/opencontainers/go-digest"

	"github.com/tripod-cluster/tripod/api/disks"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/api/sitedns/upstreams"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/features/diagnostics/doctor"
	"github.com/tripod-cluster/tripod/features/disks/driver"
	"github.com/tripod-cluster/tripod/features/disks/images"
	"github.com/tripod-cluster/tripod/internal/host/resolvconf"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMain(m *testing.M) { nettest.Main(m) }

var discard = slog.New(slog.DiscardHandler)

type fakeNetwork struct {
	PodNetwork
	other string
}

func (n fakeNetwork) Other() string              { return n.other }
func (fakeNetwork) ReleaseProbeAddresses() error { return nil }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func refuse(context.Context, string, string) (net.Conn, error) { return nil, errors.New("refused") }

func TestSessions_AreLimitedAndExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(Config{Network: fakeNetwork{other: "10-calico.conflist"}, Log: discard})
		go p.Run(t.Context())
		synctest.Wait()
		for i := range maxSessions {
			endpoint, err := p.start(t.Context(), doctor.Session{ID: fmt.Sprint(i)})
			if err != nil || len(endpoint.Results) != 1 || !strings.Contains(endpoint.Results[0].Message, "another CNI") {
				t.Fatalf("got %+v and the error %v, want a skipped pod network probe", endpoint, err)
			}
		}
		if _, err := p.start(t.Context(), doctor.Session{ID: "extra"}); err == nil {
			t.Error("got another session, want an error")
		}
		time.Sleep(doctor.SessionLifetime + time.Second)
		if _, err := p.probe(t.Context(), doctor.ProbeRequest{Session: doctor.Session{ID: "0"}}); err == nil {
			t.Error("got probes in an expired session, want an error")
		}
		_, err := p.start(t.Context(), doctor.Session{ID: "extra"})
		must(t, err)
	})
}

func TestProbePaths_StaysInThePodNetwork(t *testing.T) {
	inside, outside := netip.MustParseAddr("10.244.1.2"), netip.MustParseAddr("192.0.2.1")
	dial := func(ctx context.Context, protocol, address string) (net.Conn, error) {
		if address != "10.244.1.2:10262" {
			t.Errorf("got a probe to %s, want none", address)
		}
		return refuse(ctx, protocol, address)
	}
	got := probePaths(t.Context(), dial, []netip.Addr{outside, inside}, []netip.Prefix{netip.MustParsePrefix("10.244.0.0/16")}, 1500)
	if _, probed := got[inside]; !probed || len(got) != 1 {
		t.Errorf("got %v, want only %s", got, inside)
	}
}

func TestProbeLoadBalancerPorts_PolicyIsNoFinding(t *testing.T) {
	p := New(Config{Network: fakeNetwork{}})
	for _, restricted := range []bool{false, true} {
		got := p.probeLoadBalancerPorts(t.Context(), refuse, doctor.LoadBalancer{Ports: []uint16{80}, Restricted: restricted})
		if (got.Status == health.StatusSkipped) != restricted || (got.Warning == nil) != restricted {
			t.Errorf("restricted=%v: got %+v, want a skip if it is restricted and a finding otherwise", restricted, got)
		}
	}
}

func TestUpstreamDNS_IgnoresTheNodesOwnServer(t *testing.T) {
	groups := upstreams.Select(sitedns.Settings{}, resolvconf.Config{Servers: []string{"127.0.0.10"}}, netip.MustParseAddr("127.0.0.10"))
	if got := UpstreamDNS(t.Context(), "a", groups); len(got) != 1 || got[0].Status != health.StatusSkipped {
		t.Errorf("got %+v, want a skip", got)
	}
}

func TestDownload_VerifiesTheDigest(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "layer") }))
	defer server.Close()
	must(t, download(t.Context(), server.Client().Transport, server.URL+"/", digest.FromString("layer")))
	if download(t.Context(), server.Client().Transport, server.URL+"/", digest.FromString("other")) == nil {
		t.Error("got no error for wrong content, want one")
	}
}

func TestSuspectedRules_OmitsIdleCounters(t *testing.T) {
	idle, active, uncounted := doctor.FirewallRule{Handle: 1}, doctor.FirewallRule{Handle: 2}, doctor.FirewallRule{Handle: 3}
	before := dropCounters{idle: &expr.Counter{Packets: 9}, active: {Packets: 1}, uncounted: nil}
	got := suspectedRules(before, dropCounters{idle: {Packets: 9}, active: {Packets: 5}, uncounted: nil})
	if want := []doctor.FirewallRule{{Handle: 2, Packets: 4}, uncounted}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestLeftoverVolume_IsHiddenAndDeletedAtStart(t *testing.T) {
	prerequisite.LoopDevices(t)
	pool := images.New(images.Config{Name: "default", Dir: t.TempDir(), Known: func(string) error { return nil }, Spare: func(int64) int64 { return 0 }, Log: discard})
	for _, name := range []string{"database", disks.ProbeVolume} {
		_, err := pool.Create(t.Context(), disks.VolumeSpec{Name: name})
		must(t, err)
	}
	pools := map[string]disks.Backend{"default": pool}
	if got := driver.New(driver.Config{Pools: pools, Log: discard}).Volumes().Volumes; len(got) != 1 {
		t.Errorf("got %+v for the control plane, want only the database", got)
	}
	p := New(Config{Pools: pools, Log: discard})
	p.removeLeftoverVolumes(t.Context())
	<-p.volumeProbes.DoChan("default", func() (any, error) { return nil, nil }) // This waits for the cleanup.
	if got, err := pool.Volumes(); err != nil || len(got) != 1 || got[0].Name != "database" {
		t.Errorf("got %+v and the error %v, want only the database", got, err)
	}
}
