package nodeagent

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestDNSConfig_FromHostResolvConf(t *testing.T) {
	const cluster = "ns.svc.cluster.local svc.cluster.local cluster.local"
	var long []string
	for i := range 9 {
		long = append(long, fmt.Sprint(i)+strings.Repeat("a.", 125)+"a")
	}
	byDefault := v1.PodSpec{DNSPolicy: v1.DNSDefault}
	for _, tc := range []struct {
		name, file string
		spec       v1.PodSpec
		want       string // servers, searches, options
	}{
		{"the root domain", "search .", v1.PodSpec{}, "[10.96.0.10] [" + cluster + "] [ndots:5]"},
		{"the root domain among others", "search a.test. . b.test", byDefault, "[] [a.test b.test] []"},
		{"the pod's own root domain", "", v1.PodSpec{DNSPolicy: v1.DNSDefault, DNSConfig: &v1.PodDNSConfig{Searches: []string{"."}}}, "[] [.] []"},
		{"an empty last search line", "search a.test\nsearch", byDefault, "[] [] []"},
		{"a domain that is too long", "search " + strings.Repeat("a", 254) + " a.test", byDefault, "[] [a.test] []"},
		{"a list that is too long", "search " + strings.Join(long, " "), byDefault, fmt.Sprintf("[] %v []", long[:8])},
		{"repeated options", "options ndots:1 rotate\noptions ndots:2", byDefault, "[] [] [rotate ndots:2]"},
		{"comments and line ends", "\ufeffnameserver 192.0.2.1 # one\r\nnameserver\r;nameserver 192.0.2.2\rsearch a.test # office", byDefault, "[192.0.2.1] [a.test] []"},
		{"a server on the loopback", "nameserver 127.0.0.1\nnameserver ::1\nnameserver 192.0.2.1", byDefault, "[10.96.0.10 192.0.2.1] [] []"},
		{"the same on the host's network", "nameserver 127.0.0.1", v1.PodSpec{HostNetwork: true}, "[127.0.0.1] [] []"},
	} {
		file := filepath.Join(t.TempDir(), "resolv.conf")
		if err := os.WriteFile(file, []byte(tc.file), 0o600); err != nil {
			t.Fatal(err)
		}
		a := &podNetwork{resolvConf: file, clusterDomain: "cluster.local", clusterDNS: []string{"10.96.0.10"}}
		c, err := a.dnsConfig(&v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns"}, Spec: tc.spec})
		if got := fmt.Sprint(c.GetServers(), c.GetSearches(), c.GetOptions()); err != nil || got != tc.want {
			t.Errorf("%s: got %s, %v, want %s", tc.name, got, err, tc.want)
		}
	}
}

func TestDNSConfig_KeepsClusterDNSWhenResolvConfIsUnreadable(t *testing.T) {
	a := &podNetwork{resolvConf: t.TempDir(), clusterDomain: "cluster.local", clusterDNS: []string{"10.96.0.10"}}
	if c, err := a.dnsConfig(&v1.Pod{}); err == nil || !slices.Equal(c.GetServers(), a.clusterDNS) {
		t.Errorf("got %v, %v, want the cluster's DNS and an error", c, err)
	}
}
