package config

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/api/networks"
)

// uncomment turns the package's file into one that sets every key: prose has one
// space after its #, keys have none or an indentation.
func uncomment(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile("../../packaging/deb/noded.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for l := range strings.Lines(string(b)) {
		l = strings.TrimRight(l, "\n")
		rest, commented := strings.CutPrefix(l, "#")
		prose := strings.HasPrefix(rest, " ") && !strings.HasPrefix(rest, "  ")
		switch {
		case l == "":
		case !commented:
			t.Errorf("the file of the package sets %q: every key must be commented", l)
		case !prose:
			out = append(out, rest)
		}
	}
	return strings.Join(out, "\n") + "\n"
}

func TestPackagedFileShowsEveryKeyWithItsDefault(t *testing.T) {
	text := uncomment(t)
	got, err := Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	if want := keys(flatten(Default())); !slices.Equal(got.Written, want) {
		t.Errorf("got the written keys %v, want %v", got.Written, want)
	}
	if got.Written = nil; !reflect.DeepEqual(got, Default()) {
		t.Errorf("the file's defaults differ from the code's:\n got %+v\nwant %+v", got, Default())
	}
	// Leaving a key out gives its default too, so presence is looked at apart.
	for k := range flatten(Default()) {
		name := k[strings.LastIndex(k, ".")+1:]
		if !strings.Contains("\n"+strings.ReplaceAll(text, "\n  ", "\n"), "\n"+name+":") {
			t.Errorf("the file of the package does not show %s", k)
		}
	}
}

func TestPackagedFileAsItIsChangesNothing(t *testing.T) {
	got, err := Load("../../packaging/deb/noded.yaml", false)
	want := Default()
	want.Dir = "../../packaging/deb"
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, %v", got, err)
	}
}

func TestWrongFilesAreRefusedByTheNameOfTheKey(t *testing.T) {
	for text, want := range map[string]string{
		"nodename: x":                                 `unknown field "nodename"`,
		"proxy: {modus: ipvs}":                        "modus",
		"proxy: {mode: nft}":                          "proxy.mode",
		"network: {mtu: 12}":                          "network.mtu",
		"network: {vxlan: often}":                     "network.vxlan",
		"nodeIP: host":                                "nodeIP",
		"nodeName: Upper_Case":                        "nodeName",
		"capacity: {disk: 1}":                         "capacity",
		"capacity: {memory: lots}":                    "memory",
		"systemReserved: {cpu: -1}":                   "systemReserved",
		"taints: [a=b:Sometimes]":                     "taints",
		"port: 0":                                     "port",
		"healthPort: 99999":                           "healthPort",
		"clusterCIDR: ten":                            "clusterCIDR",
		"clusterDNS: [dns]":                           "clusterDNS",
		"clusterDomain: a_b":                          "clusterDomain",
		"serviceCIDR: 10.96.0.0/29":                   "clusterDNS",
		"labels: {'a b': c}":                          "labels",
		"logLevel: loud":                              "logLevel",
		"maxPods: 0":                                  "maxPods",
		"allowedUnsafeSysctls: [vm.x]":                "allowedUnsafeSysctls",
		"maxPods: many":                               "maxPods",
		"nodeName: a\nnodeName: b":                    "nodeName",
		"proxy: {scheduler: best}":                    "proxy.scheduler",
		"proxy: {masqueradeBit: 40}":                  "proxy.masqueradeBit",
		"proxy: {nodePortAddresses: [x]}":             "nodePortAddresses",
		"cgroupDriver: v2":                            "cgroupDriver",
		"network: {cniBinDirs: []}":                   "cniBinDirs",
		"podCIDR: 10.244.300.0/24":                    "podCIDR",
		"network: {mode: manual}":                     "network.mode",
		"network: {vxlanPort: -1}":                    "network.vxlanPort",
		"storage: {pools: [{name: A}]}":               "storage.pools",
		"storage: {pools: [{nam: a}]}":                "nam",
		"storage: {pools: [{name: a, directory: b}]}": "begin with /",
		"storage: {pools: [{name: a, directory: /a}, {name: a, directory: /b}]}":  "two pools",
		"storage: {pools: [{name: a, directory: /a}, {name: b, directory: /a/}]}": "another pool has its directory",
		"storage: {pools: [{name: a, directory: /a, volumeGroup: b}]}":            "set only one of them",
		"storage: {pools: [{name: a, volumeGroup: /dev/b/c}]}":                    "GROUP/POOL",
		"storage: {pools: [{name: a, overcommitRatio: -1}]}":                      "overcommitRatio -1 is not from 1",
		"storage: {pools: [{name: a, volumeGroup: b, overcommitRatio: 2}]}":       "is for a directory",
		"storage: {pools: [{directory: /a}]}":                                     "invalid pool name",
	} {
		_, err := Parse([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: error %v does not name %q", text, err, want)
		}
	}
}

func TestValuesAreTakenOver(t *testing.T) {
	c, err := Parse([]byte("capacity: {cpu: 2, memory: 2Gi}\ntaints: [a=b:NoSchedule, c:NoExecute]\nproxy: {mode: ipvs}\n"))
	if err != nil {
		t.Fatal(err)
	}
	q, err := c.CapacityList()
	if err != nil || q.Cpu().Value() != 2 || q.Memory().Value() != 2<<30 {
		t.Errorf("capacity %v, %v", q, err)
	}
	ts, err := c.TaintList()
	if err != nil || len(ts) != 2 || ts[0].Value != "b" || ts[1].Value != "" {
		t.Errorf("taints %v, %v", ts, err)
	}
	if c, err := Parse([]byte("storage: {pools: []}")); err != nil || c.Storage.Pools == nil || len(c.Storage.Pools) != 0 {
		t.Errorf("no pools: %+v, %v", c.Storage, err)
	}
	// Who has every entry commented out has said nothing, and does not lose the host's volumes.
	for _, text := range []string{"storage:\n  pools:\n#  - name: fast\n", "storage:\n"} {
		if c, err := Parse([]byte(text)); err != nil || !reflect.DeepEqual(c.Storage, Default().Storage) {
			t.Errorf("%q: %+v, %v", text, c.Storage, err)
		}
	}
	if c.Proxy.Mode != "ipvs" || c.Proxy.Scheduler != "rr" {
		t.Errorf("a section given in part lost its defaults: %+v", c.Proxy)
	}
}

func TestTheAddressOfTheClustersDNS(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "10.96.0.10",
		"serviceCIDR: 172.20.255.8/16": "172.20.0.10",
		"clusterDNS: [192.0.2.53]":     "invalid IP",
	} {
		c, err := Parse([]byte(text))
		if got := c.DNSAddress(networks.Default(networks.IPv4).With(c.Networks())); err != nil || got.String() != want {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestNetworksOfTheFileAgainstThoseOfTheCluster(t *testing.T) {
	for text, want := range map[string]string{
		"":                                    "[]",
		"clusterCIDR: 192.168.0.0/16":         "[]", // another pod network may have its own
		"serviceCIDR: 10.96.0.0/12":           "[]",
		"serviceCIDR: 172.20.0.0/16":          "Services are in 10.96.0.0/16",
		"podCIDR: 10.244.7.0/24, fd00:7::/64": "controld networks add ipv6",
	} {
		c, err := Parse([]byte(text))
		if got := fmt.Sprint(c.NetworkWarnings(networks.Default(networks.IPv4))); err != nil || !strings.Contains(got, want) {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestReloadSaysWhichKeysNeedARestart(t *testing.T) {
	a, b := Default(), Default()
	b.Proxy.Mode, b.LogLevel = "ipvs", "debug"
	if got := NeedRestart(a, b); len(got) != 0 {
		t.Errorf("%v are taken up by a reload", got)
	}
	b.MaxPods, b.Network.MTU, b.Labels = 7, 1400, map[string]string{"x": "y"}
	if got := NeedRestart(a, b); !slices.Equal(got, []string{"labels", "maxPods", "network.mtu"}) {
		t.Errorf("got %v", got)
	}
}
