package nftables

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startBackend creates a Backend and runs its first Sync, as a new process does.
func startBackend(t *testing.T, all ...*dataplane.Service) *Backend {
	t.Helper()
	b, err := New(Config{ClusterCIDRs: []netip.Prefix{netip.MustParsePrefix(nettest.ClusterCIDR)}})
	must(t, err)
	t.Cleanup(func() {
		must(t, b.Cleanup(context.Background()))
		must(t, b.Close())
	})
	must(t, b.Sync(t.Context(), all))
	return b
}

func nft(t *testing.T, script string) string {
	t.Helper()
	prerequisite.Programs(t, "nft")
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script + "\n")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("nft %.80s: %v: %.3000s", script, err, out)
	}
	return string(out)
}

func dumpTables(t *testing.T) string {
	return nft(t, "list table ip "+Table) + nft(t, "list table ip6 "+Table)
}

// normalizedTables returns the lines of the tables without the details that depend on history: order, slots and
// affinity IDs.
func normalizedTables(t *testing.T) []string {
	text := regexp.MustCompile(`\. \d+ :|0x\w{8}|offset \d+|elements = |[{}\t]`).ReplaceAllString(dumpTables(t), "")
	lines := strings.FieldsFunc(strings.ReplaceAll(text, " ", ""), func(r rune) bool { return r == '\n' || r == ',' })
	slices.Sort(lines)
	return lines
}

// randomService returns Service number n with random features. The Services have conflicting external IPs and shared
// LoadBalancer IPs.
func randomService(r *rand.Rand, n int) *dataplane.Service {
	addr := func(net, host int) netip.Addr {
		return netip.MustParseAddr(fmt.Sprintf([]string{"10.%d.0.%d", "fd00:%d::%d"}[n%2], net, host+1))
	}
	maybe := func() bool { return r.IntN(3) == 0 }
	s := &dataplane.Service{ClusterIP: addr(96, n), ServicePort: uint16(80 + r.IntN(2)), InternalLocal: maybe(), ExternalLocal: maybe()}
	s.ID = dataplane.ID{Namespace: "shop", Name: fmt.Sprint("s", n), Family: dataplane.FamilyOf(s.ClusterIP),
		Protocol: []dataplane.Protocol{dataplane.TCP, dataplane.UDP, dataplane.SCTP}[n%3]}
	if maybe() {
		s.NodePort, s.HealthCheckNodePort = uint16(30000+n), uint16(31000+n)
	}
	if maybe() {
		s.ExternalIPs = []netip.Addr{addr(1, 0), addr(96, n%2)}
	}
	if maybe() {
		s.LoadBalancerIPs = []netip.Addr{addr(1, r.IntN(2))}
		s.Reserved, s.SourceRanges = s.LoadBalancerIPs, []netip.Prefix{netip.PrefixFrom(addr(2, 0), 8+r.IntN(20))}
	}
	if maybe() {
		s.AffinityTimeout = time.Hour
	}
	for i := range []int{0, 6, 12, 70}[r.IntN(4)] {
		s.Endpoints = append(s.Endpoints, dataplane.Endpoint{Addr: netip.AddrPortFrom(addr(244, i), 8080), Ready: maybe(), Local: maybe()})
	}
	return s
}

func randomServices() (all []*dataplane.Service) {
	r := rand.New(rand.NewPCG(1, 1))
	for n := range 40 {
		all = append(all, randomService(r, n))
	}
	return all
}

func TestUpdate_MatchesFullSyncAndSurvivesRestart(t *testing.T) {
	r := rand.New(rand.NewPCG(2, 2))
	b, now := startBackend(t), map[dataplane.ID]*dataplane.Service{}
	for range 200 {
		if s := randomService(r, r.IntN(24)); r.IntN(4) == 0 {
			delete(now, s.ID)
			must(t, b.Delete(t.Context(), []dataplane.ID{s.ID}))
		} else {
			now[s.ID] = s
			must(t, b.Update(t.Context(), []*dataplane.Service{s}))
		}
	}
	all, incremental := slices.Collect(maps.Values(now)), normalizedTables(t)
	if w := countWrites(t, func() { startBackend(t, all...) }); w != (kernelWriteCounts{}) {
		t.Errorf("restart: got writes %+v, want none", w)
	}
	must(t, b.Cleanup(t.Context()))
	startBackend(t, all...)
	if fresh := normalizedTables(t); !slices.Equal(incremental, fresh) {
		i := 0
		for i < min(len(incremental), len(fresh))-1 && incremental[i] == fresh[i] {
			i++
		}
		t.Errorf("after incremental updates: got %s, want %s as after a full sync", incremental[i], fresh[i])
	}
}

func TestTables_NftSaveAndRestore(t *testing.T) {
	prerequisite.Root(t) // The transaction may exceed the socket buffer limit of a user namespace.
	startBackend(t, randomServices()...)
	if out := nft(t, "list ruleset"); !strings.Contains(out, `comment "shop/s7"`) || strings.Contains(out, "invalid type") {
		t.Errorf("nft printed:\n%s", out)
	}
	nft(t, "flush ruleset\n"+dumpTables(t))
}

func TestExternalChanges_AreDetectedAndReverted(t *testing.T) {
	b := startBackend(t, randomServices()...)
	want := normalizedTables(t)
	for change, immediate := range map[string]bool{
		"flush ruleset":                                  true,
		"flush table ip6 T":                              true,
		"flush map ip T endpoints":                       false,
		"flush chain ip T nat-output":                    false,
		"flush chain ip filter " + forwardChain:          true,
		"add chain ip T theirs":                          false,
		"insert rule ip T node counter":                  false,
		"add table ip T { flags dormant; }":              false,
		"add chain ip T filter-forward { policy drop; }": false,
		"add element ip T reserved-ips { 10.9.9.9 }":     false,
		"add rule ip T node tcp dport { 1, 2 } drop":     false,
	} {
		nft(t, strings.Replace(change, " T", " "+Table, 1))
		b.nextDriftCheck = time.Time{}
		if !b.NeedsVerification() {
			t.Errorf("after `nft %s`: NeedsVerification() = false, want true", change)
		}
		if intact, err := b.Verify(t.Context(), &sync.Mutex{}); intact || err != nil {
			t.Errorf("after `nft %s`: Verify() = %v, %v; want false, nil", change, intact, err)
		}
		if immediate {
			_, err := b.Maintain(t.Context())
			must(t, err)
		} else {
			must(t, b.Sync(t.Context(), randomServices()))
		}
		if intact, err := b.Verify(t.Context(), &sync.Mutex{}); !intact || b.NeedsVerification() {
			t.Errorf("after the repair of `nft %s`: Verify() = %v, %v; want true, and no further verification", change, intact, err)
		}
		if !slices.Equal(normalizedTables(t), want) {
			t.Fatalf("the change `nft %s` was not reverted", change)
		}
	}
}

func TestUpdate_RestoresFlushedRules(t *testing.T) {
	b := startBackend(t, webService(1, 1))
	b.Mended()
	must(t, b.Update(t.Context(), []*dataplane.Service{webService(1, 2)}))
	must(t, b.Sync(t.Context(), []*dataplane.Service{webService(1, 2)}))
	if b.Mended() {
		t.Error("Mended() = true without an external change, want false")
	}
	nft(t, "flush ruleset")
	must(t, b.Update(t.Context(), []*dataplane.Service{webService(1, 3)}))
	_, err := b.Maintain(t.Context())
	must(t, err)
	nft(t, "list chain ip filter "+forwardChain)
	if !b.Mended() {
		t.Error("Mended() = false after a flush, want true")
	}
}
