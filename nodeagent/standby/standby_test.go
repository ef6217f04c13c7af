package standby

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/nodeagent/clusterdns"
)

func TestMain(m *testing.M) { nettest.Main(m) }

const (
	tableName = "tripod_test"
	webName   = "web.shop.svc.cluster.local."
	webIP     = "10.96.1.1"
)

type fataler interface{ Fatalf(string, ...any) }

func check(t fataler, err error) {
	if err != nil {
		t.Fatalf("%v", err)
	}
}

// host runs noded's side and the standby in one process. It stands in for systemd's descriptor stores.
type host struct {
	t     *testing.T
	dir   string
	dns   *DNS
	log   *slog.Logger
	names chan string // Services that the API reports while the standby follows it

	link        *Link
	stopServer  func()
	stopUpdates func()
	stopStandby func()
}

func newHost(t *testing.T) *host {
	dir, err := os.MkdirTemp("", "standby") // The path of a Unix socket must be short.
	check(t, err)
	h := &host{t: t, dir: dir, names: make(chan string), log: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn})),
		dns: &DNS{Addr: netip.MustParseAddr("127.0.0.10"), Port: 5353, Domain: "cluster.local", ResolvConf: os.DevNull}}
	t.Cleanup(func() {
		if h.link != nil {
			h.stopNoded(t)
		}
		if h.stopStandby != nil {
			h.stopStandby()
		}
		os.RemoveAll(dir)
	})
	return h
}

// background returns a function that stops run and waits for it.
func background(run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() { run(ctx) })
	return func() { cancel(); done.Wait() }
}

func addService(server *clusterdns.Server, name, ip string) {
	server.Update("shop", name, &corev1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: name}, Spec: corev1.ServiceSpec{ClusterIPs: []string{ip}}}, nil)
}

func (h *host) startStandby(t fataler, inherited []*os.File) {
	follow := func(ctx context.Context, credentials Credentials, server *clusterdns.Server) error {
		if string(credentials.Pair) != "key" {
			return fmt.Errorf("got the credentials %+v, want those of noded", credentials)
		}
		for {
			select {
			case name := <-h.names:
				addService(server, name, "10.96.1.2")
			case <-ctx.Done():
				return nil
			}
		}
	}
	h.stopStandby = background(func(ctx context.Context) {
		if err := Run(ctx, Config{Dir: h.dir, Inherited: inherited, Follow: follow, Log: h.log}); err != nil {
			h.t.Error(err)
		}
	})
	check(t, poll.Wait(time.Minute, func() error { _, err := os.Stat(filepath.Join(h.dir, socketName)); return err }))
}

func storedFiles(t fataler, sockets socketSet) (files []*os.File) {
	for name := range sockets {
		file, err := sockets.file(name)
		check(t, err)
		files = append(files, file)
	}
	return files
}

// restartStandby passes the standby's sockets to its successor.
func (h *host) restartStandby(t fataler) {
	var stored []*os.File
	if h.link != nil {
		stored = h.nodedStore(t)
	} else {
		_, sockets, err := ask(h.dir, actionDetach)
		check(t, err)
		stored = storedFiles(t, sockets)
		sockets.close()
	}
	h.stopStandby()
	h.startStandby(t, stored)
}

// shutDownStandby is `systemctl stop`.
func (h *host) shutDownStandby(t fataler) {
	check(t, Stop(h.dir))
	h.stopStandby()
	h.stopStandby = nil
}

func (h *host) nodedStore(t fataler) []*os.File {
	h.link.mu.Lock()
	defer h.link.mu.Unlock()
	return storedFiles(t, h.link.sockets)
}

// startNoded starts a noded that reaches no API server, and writes its table.
func (h *host) startNoded(t fataler, inherited []*os.File) {
	link, err := Open(LinkConfig{Dir: h.dir, Inherited: inherited, DNS: h.dns, Log: h.log,
		Credentials: func() (Credentials, error) { return Credentials{Pair: []byte("key")}, nil }})
	check(t, err)
	h.link, h.stopServer = link, func() {}
	if link.Server != nil {
		link.Server.Configure(sitedns.Settings{Hosts: map[string][]string{"nas.example.com": {"192.0.2.7"}}})
		h.stopServer = background(func(ctx context.Context) { _ = link.Server.Run(ctx) })
		check(t, poll.Wait(time.Minute, func() error {
			link.mu.Lock()
			defer link.mu.Unlock()
			if len(link.sockets) != 3 {
				return errors.New("the DNS sockets are not open")
			}
			return nil
		}))
	}
	table, err := netrules.OpenProtectedTable(link.Tables, netrules.IPv4, tableName)
	check(t, err)
	check(t, table.Apply(context.Background(), netrules.Content{Chains: map[string]netrules.TableChain{"c": {}}}))
	h.stopUpdates = func() { _ = link.sync(true) } // It fails without a standby.
	_ = link.sync(false)
}

// startWithService starts both processes, with the Service web.
func (h *host) startWithService(t fataler) {
	h.startStandby(t, nil)
	h.startNoded(t, nil)
	addService(h.link.Server, "web", webIP)
	h.link.Server.Ready()
	check(t, h.link.sync(false))
}

func (h *host) stopNoded(t fataler) {
	h.stopServer()
	h.stopUpdates()
	check(t, h.link.Close())
	h.link = nil
}

// killNoded closes noded's descriptors without a word to the standby.
func (h *host) killNoded() {
	h.stopServer()
	h.link.disconnect()
	h.link.sockets.close()
	h.link.Tables.Close()
	for _, file := range h.link.dnsFiles {
		file.Close()
	}
	h.link = nil
}

// lookUp sends one query, and does not repeat it.
func (h *host) lookUp(protocol, name, want string) error {
	client := dns.Client{Net: protocol, Timeout: time.Minute}
	answer, _, err := client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA), netip.AddrPortFrom(h.dns.Addr, uint16(h.dns.Port)).String())
	if err != nil {
		return err
	}
	got := ""
	if len(answer.Answer) > 0 {
		got = answer.Answer[0].(*dns.A).A.String()
	}
	if got != want {
		return fmt.Errorf("%s over %s: got %q (%s), want %q", name, protocol, got, dns.RcodeToString[answer.Rcode], want)
	}
	return nil
}

func tableExists(t fataler) bool {
	tables, err := (&nftables.Conn{}).ListTablesOfFamily(nftables.TableFamilyIPv4)
	check(t, err)
	return len(tables) == 1 && tables[0].Name == tableName
}

func tableSurvivesFlush(t fataler) bool {
	c := &nftables.Conn{}
	c.FlushRuleset()
	check(t, c.Flush())
	return tableExists(t)
}

// Every query is answered and the table stays protected, in any order of stops, crashes and restarts.
func TestProperty_NoQueryIsLostAndNoTableFlushed(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newHost(t)
	h.startWithService(t)
	var answered atomic.Int64
	defer background(func(ctx context.Context) {
		for ; ctx.Err() == nil; answered.Add(1) {
			if err := h.lookUp("udp", webName, webIP); err != nil {
				t.Error(err)
				return
			}
		}
	})()
	property.Check(t, 20, func(rt *rapid.T) {
		for _, step := range rapid.SliceOfN(rapid.SampledFrom([]string{"stop", "crash", "restart", "restart the standby"}), 1, 6).Draw(rt, "steps") {
			switch {
			case step == "restart the standby":
				h.restartStandby(rt)
				if h.link != nil {
					check(rt, h.link.sync(false))
				}
			case h.link == nil:
				h.startNoded(rt, nil)
			case step == "stop":
				h.stopNoded(rt)
			case step == "crash":
				h.killNoded()
			default:
				stored := h.nodedStore(rt)
				h.stopNoded(rt)
				h.startNoded(rt, stored)
			}
			check(rt, errors.Join(h.lookUp("tcp", webName, webIP), h.lookUp("udp", "nas.example.com.", "192.0.2.7")))
			if !tableSurvivesFlush(rt) {
				rt.Fatalf("after %q, a flush removed the table", step)
			}
		}
	})
	t.Logf("%d queries were answered", answered.Load())
}

func TestProperty_UpdatesReproduceTheRecords(t *testing.T) {
	property.Check(t, 200, func(rt *rapid.T) {
		var sent, received recordSet
		current := recordSet{}
		for _, name := range rapid.SliceOf(rapid.StringMatching("[a-d]")).Draw(rt, "changed") {
			key := serviceKey{"shop", name}
			if delete(current, key); rapid.Bool().Draw(rt, "exists") {
				current[key] = &clusterdns.Service{Namespace: "shop", Name: name}
			}
			if rapid.Bool().Draw(rt, "reconnect") {
				sent = nil
			}
			next := newRecordSet(current.list())
			sent, received = next, received.after(sent.changesTo(next))
			if rest := received.changesTo(current); rest.Complete || len(rest.Changed)+len(rest.Removed) > 0 {
				rt.Fatalf("the standby has %v, want %v", received, current)
			}
		}
	})
}

func TestStandby_FollowsServicesAndHandsThemBack(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newHost(t)
	h.startWithService(t)
	addService(h.link.Server, "last", "10.96.1.3")
	h.stopNoded(t)
	check(t, h.lookUp("udp", "last.shop.svc.cluster.local.", "10.96.1.3"))
	h.names <- "new"
	const name = "new.shop.svc.cluster.local."
	poll.UntilNoError(t, time.Minute, "the new Service has a name", func() error { return h.lookUp("udp", name, "10.96.1.2") })
	h.restartStandby(t)
	check(t, h.lookUp("udp", name, "10.96.1.2"))

	h.startNoded(t, nil)
	h.shutDownStandby(t)
	check(t, h.lookUp("udp", name, "10.96.1.2"))
	if _, err := os.Stat(filepath.Join(h.dir, stateFile)); err == nil {
		t.Error("the standby's records are still saved, want them removed when noded answers")
	}
}

func TestStandby_AnswersWhileNodedHangs(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newHost(t)
	h.startWithService(t)
	h.stopServer()
	check(t, h.lookUp("udp", webName, webIP))
	defer background(h.link.Run)()
	poll.Until(t, time.Minute, "the standby to stand down", func() bool {
		_, err := os.Stat(filepath.Join(h.dir, stateFile))
		return err != nil
	})
}

func TestTables_TheLastUnitReleasesThem(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	for name, order := range map[string][]func(*host, fataler){
		"noded first":   {(*host).stopNoded, (*host).shutDownStandby},
		"standby first": {(*host).shutDownStandby, (*host).stopNoded},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			h.dns = nil
			h.startStandby(t, nil)
			h.startNoded(t, nil)
			order[0](h, t)
			if !tableSurvivesFlush(t) {
				t.Fatal("a flush removed the table while one unit was running")
			}
			order[1](h, t)
			if !tableExists(t) {
				t.Fatal("the table is gone, want its rules kept")
			}
			if tableSurvivesFlush(t) {
				t.Error("the table is still protected, want it released")
			}
		})
	}
}

// The standby may be unable to answer when noded starts. noded then writes its tables under other names.
func TestLink_ReplacesSocketsThatItCouldNotFetch(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newHost(t)
	h.dns = nil
	h.startStandby(t, nil)
	h.startNoded(t, nil)
	stored := h.nodedStore(t)
	h.killNoded()
	h.stopStandby()
	h.startNoded(t, nil)
	h.link.setProblem(h.link.sync(false))
	h.link.problemSince = time.Now().Add(-absenceGrace)
	if h.link.Problem() == nil {
		t.Error("got no problem without a standby")
	}

	h.startStandby(t, stored)
	h.link.setProblem(h.link.sync(false))
	check(t, h.link.Problem())
	poll.Until(t, time.Minute, "the old socket's table to go", func() bool {
		tables, err := (&nftables.Conn{}).ListTablesOfFamily(nftables.TableFamilyIPv4)
		return err == nil && len(tables) == 1 && tables[0].Name == tableName+"_2"
	})
}

func TestOpen_DelaysAttachmentIfOnlyTheStandbyMayHoldTheTables(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newHost(t)
	h.dns = nil
	wantDelay := func(when string, want time.Duration) {
		t.Helper()
		if got := h.link.attachDelay; got != want {
			t.Errorf("%s: got a delay of %v, want %v", when, got, want)
		}
	}
	h.startNoded(t, nil)
	wantDelay("without a standby", firstUpdateDelay)
	stored := h.nodedStore(t)
	h.killNoded()

	unresponsive, err := net.Listen("unix", filepath.Join(h.dir, socketName))
	check(t, err)
	defer unresponsive.Close()
	go func() {
		for {
			conn, err := unresponsive.Accept()
			if err != nil {
				return
			}
			conn.Close()
		}
	}()
	h.startNoded(t, stored)
	wantDelay("with the socket from systemd", firstUpdateDelay)
	h.stopNoded(t)
	h.startNoded(t, nil)
	wantDelay("without that socket", tableReplacementDelay)
}

func TestDNSSocket_HasTheNameOfTheLastRelease(t *testing.T) {
	for address, want := range map[string]string{"10.96.0.10": "dns-10.96.0.10-udp", "fd00:96::a": "dns-fd00_96__a-udp"} {
		if got := dnsSocket(netip.MustParseAddr(address), "udp"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
