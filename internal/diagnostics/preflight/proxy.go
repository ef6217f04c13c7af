package preflight

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"
)

// Proxy warns if a Go program with the environment env (KEY=VALUE entries) would use a proxy for HTTPS requests to any
// of hosts (HOST or HOST:PORT). where says where the operator sets NO_PROXY, for example "in a drop-in for
// containerd.service". The result never includes the proxy's credentials.
func Proxy(program string, env, hosts []string, where string) Result {
	const check = "proxy"
	values := map[string]string{}
	for _, entry := range env {
		key, value, _ := strings.Cut(entry, "=")
		values[key] = value
	}
	config := httpproxy.Config{HTTPSProxy: cmp.Or(values["HTTPS_PROXY"], values["https_proxy"]), NoProxy: cmp.Or(values["NO_PROXY"], values["no_proxy"])}
	if config.HTTPSProxy == "" {
		return Pass(check, program+" uses no proxy")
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
		return Pass(check, program+" uses a proxy, but not for any known address of the cluster")
	}
	return Warn(check, fmt.Sprintf("%s sends requests for %s to the proxy in HTTPS_PROXY", program, strings.Join(proxied, ", ")),
		fmt.Sprintf("add %s to NO_PROXY %s", strings.Join(proxied, ","), where))
}

// UnitEnvironment returns the environment of a running systemd service, whichever file or default it came from. It needs
// root, and fails if the service is not running. The entries may contain secrets.
func UnitEnvironment(ctx context.Context, unit string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", "show", "--property=MainPID", "--value", unit).Output()
	if err != nil {
		return nil, fmt.Errorf("find the process of %s: %w", unit, err)
	}
	pid := strings.TrimSpace(string(out))
	if pid == "0" {
		return nil, fmt.Errorf("%s is not running", unit)
	}
	environ, err := os.ReadFile("/proc/" + pid + "/environ")
	if err != nil {
		return nil, fmt.Errorf("read the environment of %s: %w", unit, err)
	}
	return strings.Split(strings.TrimSuffix(string(environ), "\x00"), "\x00"), nil
}
