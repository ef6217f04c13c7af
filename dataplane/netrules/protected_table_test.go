package netrules

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/dataplane/nettest"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// stockFirewall is Debian's /etc/nftables.conf.
const stockFirewall = "flush ruleset\ntable inet filter {\nchain input { type filter hook input priority filter; }\n}\n"

type fataler interface{ Fatalf(string, ...any) }

func check(t fataler, err error) {
	if err != nil {
		t.Fatalf("%v", err)
	}
}

func runNft(script string) (string, error) {
	cmd := exec.Command("nft", "-f", "-")
	cmd.Stdin = strings.NewReader(script + "\n")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func mustRunNft(t fataler, script string) string {
	out, err := runNft(script)
	if err != nil {
		t.Fatalf("nft %q: %v: %s", script, err, out)
	}
	return out
}

// blockingContent drops the packets to 127.0.0.1. It finds the address in a set, as network policies do.
func blockingContent(otherHosts ...uint16) Content {
	blocked := &Set{Key: []Datatype{TypeIPv4}, Elements: map[string]string{string([]byte{127, 0, 0, 1}): ""}}
	for _, host := range otherHosts {
		blocked.Elements[string([]byte{10, 0, byte(host >> 8), byte(host)})] = ""
	}
	drop := TableRule{Matches: []Match{Key{DestinationField(IPv4)}.In("blocked"), Verdict(Drop, "")}}
	return Content{Sets: map[string]*Set{"blocked": blocked}, Chains: map[string]TableChain{"input": {Hook: &Hook{Type: "filter", Hook: HookInput}, Rules: []TableRule{drop}}}}
}

// protectedHost has one protected table, whose socket a second descriptor holds as the standby does.
type protectedHost struct {
	savedRules string
	held       *os.File
	owner      *Owner
	table      *ProtectedTable
}

func newProtectedHost(t *testing.T) *protectedHost {
	prerequisite.Programs(t, "nft")
	h := &protectedHost{savedRules: filepath.Join(t.TempDir(), "nftables.conf")}
	first, err := NewOwner("")
	check(t, err)
	h.held = first.socket
	h.restart(t)
	t.Cleanup(func() { check(t, errors.Join(h.owner.Close(), h.held.Close())) })
	return h
}

// restart replaces the process that uses the socket.
func (h *protectedHost) restart(t fataler) {
	if h.owner != nil {
		check(t, h.owner.Close())
	}
	fd, err := unix.FcntlInt(h.held.Fd(), unix.F_DUPFD_CLOEXEC, 0)
	check(t, err)
	h.owner, err = AdoptOwner(os.NewFile(uintptr(fd), "nftables"), h.savedRules)
	check(t, err)
	h.table, err = OpenProtectedTable(h.owner, IPv4, "ours")
	check(t, err)
}

// reconcile does what the callers of a ProtectedTable do.
func (h *protectedHost) reconcile(t *testing.T, content Content) error {
	if _, err := h.table.Intact(); err != nil {
		return err
	}
	return h.table.Apply(t.Context(), content)
}

func ourTables(t fataler) (names []string) {
	for line := range strings.Lines(mustRunNft(t, "list tables ip")) {
		names = append(names, strings.Fields(line)[2])
	}
	slices.Sort(names)
	return names
}

// flood sends datagrams to 127.0.0.1 until the test ends, and counts those that it sends and those that arrive.
func flood(t *testing.T) (sent, arrived *atomic.Int64) {
	sent, arrived = new(atomic.Int64), new(atomic.Int64)
	server, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	client, err := net.DialUDP("udp4", nil, server.LocalAddr().(*net.UDPAddr))
	check(t, err)
	var tasks sync.WaitGroup
	count := func(n *atomic.Int64, step func([]byte) (int, error)) {
		for buffer := make([]byte, 1); ; n.Add(1) {
			if _, err := step(buffer); err != nil {
				return
			}
		}
	}
	tasks.Go(func() { count(arrived, server.Read) })
	tasks.Go(func() { count(sent, client.Write) })
	t.Cleanup(func() {
		client.Close()
		server.Close()
		tasks.Wait()
	})
	return sent, arrived
}

// No packet passes a protected table, in any order of firewall reloads, restarts, saved rule sets and releases. The host's
// firewall loads in all of them.
func TestProperty_NoPacketPassesAProtectedTable(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newProtectedHost(t)
	previousRelease, err := OpenTable(IPv4, "ours")
	check(t, err)
	defer previousRelease.Close()
	check(t, previousRelease.Apply(t.Context(), blockingContent()))
	sent, arrived := flood(t)
	check(t, h.reconcile(t, blockingContent()))

	property.Check(t, 10, func(rt *rapid.T) {
		for _, step := range rapid.SliceOfN(rapid.SampledFrom([]string{"reload", "restart", "change", "save", "release"}), 5, 12).Draw(rt, "steps") {
			before := sent.Load()
			switch step {
			case "reload":
				mustRunNft(rt, stockFirewall)
			case "restart":
				h.restart(rt)
				mustRunNft(rt, stockFirewall)
			case "change":
				check(rt, h.reconcile(t, blockingContent(rapid.SliceOfN(rapid.Uint16(), 0, 200).Draw(rt, "hosts")...)))
			case "save":
				saved := "flush ruleset\n" + mustRunNft(rt, "list ruleset")
				check(rt, os.WriteFile(h.savedRules, []byte(saved), 0o600))
				check(rt, h.reconcile(t, blockingContent()))
				mustRunNft(rt, saved)
			case "release":
				check(rt, h.owner.Release())
				h.restart(rt)
			}
			check(rt, h.reconcile(t, blockingContent()))
			check(rt, poll.Wait(time.Minute, func() error {
				if sent.Load() == before {
					return errors.New("the flood has stopped")
				}
				return nil
			}))
			if n, tables := arrived.Load(), ourTables(rt); n > 0 || len(tables) != 1 {
				rt.Fatalf("after %s: got %d of %d packets through and the tables %v, want no packet and one table", step, n, sent.Load(), tables)
			}
		}
	})
	t.Logf("%d packets were sent", sent.Load())

	check(t, h.owner.Release())
	mustRunNft(t, stockFirewall)
	poll.Until(t, time.Minute, "packets to pass after a released table was flushed", func() bool { return arrived.Load() > 0 })
}

func TestProtectedTable_ReplacementUnderTraffic(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newProtectedHost(t)
	check(t, h.reconcile(t, blockingContent()))
	sent, arrived := flood(t)
	for range 100 {
		check(t, h.owner.Release())
		check(t, h.reconcile(t, blockingContent()))
	}
	if arrived.Load() > 0 || sent.Load() == 0 {
		t.Errorf("got %d of %d packets through, want none", arrived.Load(), sent.Load())
	}
}

func TestProtectedTable_RefusesOtherPrograms(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newProtectedHost(t)
	check(t, h.reconcile(t, blockingContent()))
	for _, change := range []string{"flush table ip ours", "insert rule ip ours input accept", "flush set ip ours blocked", "delete table ip ours"} {
		if out, err := runNft(change); err == nil || !strings.Contains(out, "not permitted") {
			t.Errorf("nft %s: got %v and %q, want it refused", change, err, out)
		}
	}
	other, err := OpenProtectedTable(nil, IPv4, "ours")
	check(t, err)
	defer other.Close()
	if err := other.Delete(); err == nil || !strings.Contains(err.Error(), "another process owns it") {
		t.Errorf("Delete without the owner: got %v, want an error that names the cause", err)
	}
	check(t, h.owner.Release())
	check(t, other.Delete())
	if tables := ourTables(t); len(tables) > 0 {
		t.Errorf("got the tables %v after a release and Delete, want none", tables)
	}
}

// A rule set that was saved under 0.2.0 has an ordinary copy of the table, with rules for pods that may be gone.
func TestProtectedTable_SavedCopyLoadsAndIsRemoved(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newProtectedHost(t)
	const saved = "flush ruleset\ntable ip ours {\nchain stale {\n}\n}\n"
	check(t, os.WriteFile(h.savedRules, []byte(saved), 0o600))
	expect := func(when, want string) {
		t.Helper()
		check(t, h.reconcile(t, blockingContent()))
		if got := ourTables(t); !slices.Equal(got, []string{want}) {
			t.Errorf("%s: got the tables %v, want only %s", when, got, want)
		}
	}
	expect("with a saved copy", "ours_2")
	mustRunNft(t, saved)
	expect("after it was loaded", "ours_2")
	check(t, h.owner.Release())
	if got := ourTables(t); !slices.Equal(got, []string{"ours"}) {
		t.Errorf("after a release: got the tables %v, want the name that 0.2.0 uses", got)
	}
	check(t, os.WriteFile(h.savedRules, []byte(stockFirewall), 0o600))
	expect("without the saved copy", "ours")
}

func TestProtectedTable_IgnoresRepliesToAKilledProcess(t *testing.T) {
	if nettest.ParallelProcess(t) {
		return
	}
	h := newProtectedHost(t)
	for seq := range uint32(50) { // These requests for a missing table have the sequence numbers of the next process.
		var request attrEncoder
		request.b = appendHeader(nil, nftablesSubsystem|unix.NFT_MSG_GETTABLE, unix.NLM_F_REQUEST, seq, uint8(IPv4), 0)
		request.str(unix.NFTA_TABLE_NAME, "missing")
		setMessageLength(request.b, 0)
		check(t, h.owner.conn.send(request.b))
	}
	h.restart(t)
	check(t, h.reconcile(t, blockingContent()))
}

func TestAdoptOwner_RefusesOtherSockets(t *testing.T) {
	udp, err := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	check(t, err)
	defer udp.Close()
	file, err := udp.File()
	check(t, err)
	defer file.Close()
	if _, err := AdoptOwner(file, ""); err == nil {
		t.Error("got no error for a UDP socket")
	}
}
