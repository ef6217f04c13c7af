package daemon

import (
	"net/url"
	"testing"

	"golang.org/x/net/http/httpproxy"

	"github.com/tripod-cluster/tripod/api/peer"
)

func TestExemptCluster_KeepsTheProxyForOtherHosts(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://proxy.example")
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", "site.example")
	if err := exemptClusterFromProxy(peer.Identity{Cluster: peer.Cluster{ClusterCIDR: "10.244.0.0/16,fd00:10:244::/48", ServiceCIDR: "10.96.0.0/16"}}); err != nil {
		t.Fatal(err)
	}
	for host, direct := range map[string]bool{"hook.shop.svc": true, "10.244.1.2": true, "[fd00:10:244::2]": true, "10.96.0.9": true, "site.example": true, "s3.example": false, "198.51.100.1": false} {
		if proxy, err := httpproxy.FromEnvironment().ProxyFunc()(&url.URL{Scheme: "https", Host: host}); err != nil || (proxy == nil) != direct {
			t.Errorf("%s: got the proxy %v, %v; want direct %t", host, proxy, err, direct)
		}
	}
}
