package daemon

import (
	"cmp"
	"errors"
	"net"
	"os"
	"strings"

	"github.com/tripod-cluster/tripod/api/peer"
)

// This file keeps controld's requests to webhooks and aggregated API servers away from a site's HTTP proxy.
// Kubernetes builds the clients for those from the environment, and offers no other setting.

// exemptClusterFromProxy adds Service names, the pod and Service CIDRs and the peer's own subnet to this process's NO_PROXY. Call it
// before the first HTTP request, because net/http reads the environment only once.
func exemptClusterFromProxy(id peer.Identity) error {
	entries := []string{".svc", id.Cluster.ClusterCIDR, id.Cluster.ServiceCIDR}
	addresses, _ := net.InterfaceAddrs() // the subnet matters only for pods with hostNetwork
	for _, address := range addresses {
		if ip, subnet, err := net.ParseCIDR(address.String()); err == nil && ip.Equal(net.ParseIP(id.Address)) {
			entries = append(entries, subnet.String())
		}
	}
	cluster := strings.Join(entries, ",") + ","
	// Libraries disagree on which spelling takes precedence.
	upper, lower := os.Getenv("NO_PROXY"), os.Getenv("no_proxy")
	return errors.Join(os.Setenv("NO_PROXY", cluster+cmp.Or(upper, lower)), os.Setenv("no_proxy", cluster+cmp.Or(lower, upper)))
}
