package preflight

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"strings"

	"golang.org/x/net/http/httpproxy"

	"github.com/tripod-cluster/tripod/api/health"
)

// Proxy warns if a Go program with the environment env (KEY=VALUE entries) would use a proxy for HTTPS requests to any
// of hosts (HOST or HOST:PORT). where says where the operator sets NO_PROXY, for example "in a drop-in for
// containerd.service". The result never includes the proxy's credentials.
func Proxy(program string, env, hosts []string, where string) health.Result {
	values := map[string]string{}
	for _, entry := range env {
		key, value, _ := strings.Cut(entry, "=")
		values[key] = value
	}
	config := httpproxy.Config{HTTPSProxy: cmp.Or(values["HTTPS_PROXY"], values["https_proxy"]), NoProxy: cmp.Or(values["NO_PROXY"], values["no_proxy"])}
	if config.HTTPSProxy == "" {
		return health.CheckProxy.Pass(program + " uses no proxy")
	}
	var proxied []string
	for _, host := range hosts {
		if ip, err := netip.ParseAddr(host); err == nil && ip.Is6() {
			host = "[" + host + "]"
		}
		target := &url.URL{Scheme: "https", Host: host}
		if proxy, err := config.ProxyFunc()(target); err != nil || proxy != nil {
			proxied = append(proxied, target.Hostname())
		}
	}
	if len(proxied) == 0 {
		return health.CheckProxy.Pass(program + " uses a proxy, but not for any known address of the cluster")
	}
	return health.CheckProxy.Warn(fmt.Sprintf("%s sends requests for %s to the proxy in HTTPS_PROXY", program, strings.Join(proxied, ", ")),
		fmt.Sprintf("add %s to NO_PROXY %s", strings.Join(proxied, ","), where))
}
