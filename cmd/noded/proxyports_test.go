package main

import (
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/dataplane/modes"
	"github.com/tripod-cluster/tripod/dataplane/nettest"
)

func TestProxyPorts_ServedWhenPortBecomesFree(t *testing.T) {
	responds := func(url, want string) bool {
		c := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
		r, err := c.Get("http://" + url)
		if err != nil {
			return false
		}
		defer r.Body.Close()
		body, _ := io.ReadAll(r.Body)
		return r.StatusCode == http.StatusOK && strings.Contains(string(body), want)
	}
	other, err := net.Listen("tcp", ":10256")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	n := newNode(t)
	n.configure("{}")
	n.startIn(modes.NFTables)
	n.until("a warning about the port in use", func() bool { return strings.Contains(n.log.since(0), "proxy.healthPort") })
	n.until("the mode", func() bool { return responds("127.0.0.1:10249/proxyMode", modes.NFTables) })
	if responds(nettest.NodeIP+":10249/proxyMode", "") {
		t.Error("the status port answers on the node IP, want loopback only")
	}
	other.Close()
	for _, host := range []string{nettest.NodeIP, "[" + nettest.NodeIP6 + "]"} {
		n.until("health at "+host, func() bool { return responds(host+":10256/healthz", "lastUpdated") })
	}
	n.configure("{healthPort: 10300, statusPort: 0}")
	n.reload(`msg="configuration reloaded"`)
	n.until("the new ports to be served", func() bool {
		return responds("127.0.0.1:10300/livez", "healthy") && !responds("127.0.0.1:10256/livez", "") && !responds("127.0.0.1:10249/healthz", "")
	})
}
