package network

import (
	"bufio"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/netrules"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

// protectTables restarts noded with an Owner, which takes over the ordinary tables of the previous process.
func (h *host) protectTables() {
	h.mustRunInside(func() (err error) {
		h.tableOwner, err = netrules.NewOwner("")
		return err
	})
	h.t.Cleanup(func() { h.tableOwner.Close() })
	h.restart(h.site.podFamilies)
}

func (h *host) ownTables() []string {
	return slices.DeleteFunc(nettest.SplitRuleSet(h.sh("nft --stateless list ruleset")), func(table string) bool {
		return !strings.HasPrefix(strings.Fields(table)[1], "tripod_")
	})
}

func TestSourceChecks_SurviveAFirewallReload(t *testing.T) {
	s := siteConfig{podFamilies: dualStack, hostFamilies: dualStack, vxlan: VXLANAlways}.buildSite(t)
	a := s.hosts[0]
	receiver := a.addPod()
	s.enableSourceChecks()
	a.protectTables()
	want := a.ownTables()
	if len(want) != 7 {
		t.Fatalf("got %d tables, want three for the sources, two for VXLAN and two for masquerading: %q", len(want), want)
	}
	expectUnchanged := func(after string) {
		t.Helper()
		if got := a.ownTables(); !slices.Equal(got, want) {
			t.Errorf("after %s: got the tables\n%q\nwant\n%q", after, got, want)
		}
		expectSourceChecks(t, a.pod, receiver, true)
		a.pod.openEchoConnection(s.externalHost, hostIP(ipv4, externalHostNumber))()
	}
	a.sh("nft flush ruleset")
	expectUnchanged("a flush")

	if err := a.tableOwner.Release(); err != nil {
		t.Fatal(err)
	}
	a.tableOwner.Close()
	expectUnchanged("a release")
	a.mustRunInside(func() error { return Reset(a.cniConfDir) })
	if tables := a.ownTables(); len(tables) > 0 {
		t.Errorf("got %q after a reset, want no table of noded", tables)
	}
}

// The kernel translates the packets of a connection only while some NAT chain exists.
func TestFirewall_ReloadKeepsTranslatedConnections(t *testing.T) {
	s := newSite(t, VXLANAuto)
	a := s.hosts[0]
	a.protectTables()
	a.sh("nft 'table ip services { chain c { type nat hook prerouting priority dstnat; tcp dport 30080 dnat to %s:7000; }; }'", a.pod.ip[ipv4])
	var server net.Listener
	var client net.Conn
	a.pod.mustRunInside(func() (err error) { server, err = net.Listen("tcp4", ":7000"); return err })
	defer server.Close()
	go func() {
		if conn, err := server.Accept(); err == nil {
			defer conn.Close()
			_, _ = io.Copy(conn, conn) // The client reports a failure.
		}
	}()
	s.externalHost.mustRunInside(func() (err error) { client, err = net.Dial("tcp4", joinHostPort(a.ip[ipv4], 30080)); return err })
	defer client.Close()
	if err := client.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"before", "after"} {
		if _, err := io.WriteString(client, when+"\n"); err != nil {
			t.Fatalf("%s the flush: %v", when, err)
		}
		if _, err := bufio.NewReader(client).ReadString('\n'); err != nil {
			t.Fatalf("%s the flush: %v", when, err)
		}
		a.sh("nft flush ruleset")
	}
}
