package enroll

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/membership/membershipapi"
	"github.com/tripod-cluster/tripod/internal/kube/kubeversion"
)

func TestPreflight_AddressesAndNetworks(t *testing.T) {
	const one, two = "198.51.100.7/24", "198.51.100.7/24 203.0.113.7/24"
	for name, tc := range map[string]struct {
		nics, gateway, advertise, ranges, ignore, want string
		fails                                          bool
	}{
		"two NICs":                {nics: two, gateway: "203.0.113.1", want: "203.0.113.7 (the source address of the default route)"},
		"two NICs and no route":   {nics: two, want: "fix: use --advertise", fails: true},
		"only a /32":              {nics: "198.51.100.7/32", want: "198.51.100.7 (this host's only address)"},
		"a /32 on lo":             {nics: one, advertise: hostAddress, want: hostAddress + " (set by --advertise"},
		"a /32 in a CIDR":         {nics: one + " 10.96.0.77/32", want: "overlaps 10.96.0.77/32", fails: true},
		"a network around a CIDR": {nics: "10.0.0.7/8", want: "overlaps the network 10.0.0.0/8"},
		"an ignored overlap":      {nics: one + " 10.96.0.77/24", gateway: "198.51.100.1", ignore: "networks", want: "overlaps 10.96.0.77/24"},
		"the peer inside a CIDR":  {nics: "10.96.0.77/24", ignore: "networks", want: "lies inside", fails: true},
		"a range":                 {nics: one, ranges: "198.51.100.16/28", want: "addresses from 198.51.100.16/28"},
		"a range with the host":   {nics: one, ranges: "198.51.100.0/28", want: "contains this host's address"},
		"a malformed range":       {nics: one, ranges: "198.51.100.16-20", want: "not an address range", fails: true},
		"a range around a CIDR":   {nics: one, ranges: "10.0.0.0/8", want: "a pod or Service CIDR", fails: true},
		"an IPv6 range":           {nics: one, ranges: "2001:db8::/120", want: "IP family", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			enterIsolatedNamespaces(t)
			if tc.advertise == "" { // chooseAddress looks up the default route with this very address
				lo, err := netlink.LinkByName("lo")
				must(t, err, netlink.AddrDel(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(hostAddress))}))
			}
			for i, text := range strings.Fields(tc.nics) {
				link := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: fmt.Sprint("eth", i)}}
				address, err := netlink.ParseAddr(text)
				must(t, err, netlink.LinkAdd(link), netlink.AddrAdd(link, address), netlink.LinkSetUp(link))
			}
			if tc.gateway != "" {
				must(t, netlink.RouteAdd(&netlink.Route{Gw: net.ParseIP(tc.gateway)}))
			}
			o := InitOptions{Config: peer.Default(), Name: "a", Advertise: tc.advertise, LoadBalancerAddresses: strings.Fields(tc.ranges), IgnoredChecks: strings.Fields(tc.ignore), Out: io.Discard}
			o.Config.StateDir = t.TempDir()
			report, err := Preflight(t.Context(), o, "")
			must(t, err)
			var out strings.Builder
			if err := report.Print(&out, ""); (err != nil) != tc.fails || !strings.Contains(out.String(), tc.want) {
				t.Errorf("got %v and\n%swant %q and failure %t", err, &out, tc.want, tc.fails)
			}
			if tc.fails {
				if got := Init(t.Context(), o); fmt.Sprint(got) != fmt.Sprint(report.Err()) {
					t.Errorf("init: got %v, want %v", got, report.Err())
				}
			}
			if files, err := os.ReadDir(o.Config.StateDir); err != nil || len(files) > 0 {
				t.Errorf("got %v, %v; want an empty state directory", files, err)
			}
		})
	}
}

func TestCheckJoin_AcceptsSecondAddressInsideServiceCIDR(t *testing.T) {
	token, host := cluster(t, 0, func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(membershipapi.JoinResponse{Cluster: peer.DefaultCluster(), KubernetesMinor: kubeversion.Built})
	})
	enterIsolatedNamespaces(t)
	lo, err := netlink.LinkByName("lo")
	must(t, err, netlink.AddrAdd(lo, &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP("10.96.0.77"))}))
	o := JoinOptions{Config: peer.Default(), Line: token.Word() + "@" + host, Name: "a", Advertise: hostAddress}
	must(t, CheckJoin(t.Context(), o))
	if _, report := o.plan(t.Context(), peer.Identity{}); !strings.Contains(fmt.Sprint(report), "overlaps 10.96.0.77") {
		t.Errorf("got %v, want a warning about the overlap", report)
	}
}

func TestSummarizeState_HidesConnectionErrors(t *testing.T) {
	for state, want := range map[string]string{
		`ask controld: Get "http://controld/v1/status": context deadline exceeded`: "controld is starting",
		peer.ErrNotRunning.Error():              "controld is starting",
		(&joinClient{}).explain(io.EOF).Error(): "the other peer has not answered yet",
	} {
		if got := summarizeState(state); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestCheckJoinAfterReset_ChecksTheHost(t *testing.T) {
	enterIsolatedNamespaces(t)
	listener, err := net.ListenTCP("tcp", nil)
	must(t, err)
	defer listener.Close()
	o := JoinOptions{Config: peer.Default()}
	o.Config.StateDir, o.Config.APIPort = t.TempDir(), listener.Addr().(*net.TCPAddr).Port
	if err := CheckJoinAfterReset(t.Context(), o); !strings.Contains(fmt.Sprint(err), "apiPort") {
		t.Errorf("got %v, want an error for the occupied apiPort", err)
	}
}
