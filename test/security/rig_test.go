//go:build cluster

package security

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/tripod-cluster/tripod/internal/poll"
	"github.com/tripod-cluster/tripod/test/fleet"
)

// host is the number of a fleet host, starting at 1.
type host int

var hosts = fleet.Fleet{Dir: os.Getenv("FLEET_DIR"), Net: os.Getenv("FLEET_NET"), Prefix: os.Getenv("FLEET_PREFIX")}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// resetFleet removes all hosts, and collects the journals of their successors if the test fails.
func resetFleet(t *testing.T) {
	t.Helper()
	if os.Getenv("TRIPOD_SECURITY_TEST") == "" {
		t.Skip("needs its own fleet: run `make security-test`")
	}
	must(t, hosts.Down(t.Context()))
	t.Cleanup(func() {
		if t.Failed() {
			must(t, hosts.Collect(context.Background(), filepath.Join(fleet.Top(), ".tripod", "logs", t.Name())))
		}
	})
}

// bootHosts replaces the fleet with n hosts that have controld and kubectl installed, and no cluster.
func bootHosts(t *testing.T, n int) {
	t.Helper()
	resetFleet(t)
	must(t, hosts.Up(t.Context(), n))
	for i := range n {
		host(i+1).run(t, "/srv/repo/setup; apt-get install -y -qq controld kubectl")
	}
}

// joinPeer makes the host a peer of host 1's cluster.
func (h host) joinPeer(t *testing.T) {
	t.Helper()
	h.run(t, "controld join "+host(1).run(t, "controld token --role peer -o token 2>/dev/null"))
}

// joinNode makes the host a node of host 1's cluster, with the test images.
func (h host) joinNode(t *testing.T) {
	t.Helper()
	config, err := os.ReadFile(filepath.Join(fleet.Top(), "test", "fleet", "noded.yaml"))
	must(t, err)
	h.run(t, "apt-get install -y -qq noded; cp /srv/images/*.tar /var/lib/noded/images/")
	h.writeFile(t, "/etc/noded/noded.yaml", string(config))
	h.run(t, "noded join "+host(1).run(t, "controld token --role node -o token 2>/dev/null"))
}

func (h host) writeFile(t *testing.T, path, content string) {
	t.Helper()
	cmd := hosts.Command(t.Context(), "in", fmt.Sprint(h), "sh", "-c", `cat >"$0"`, path)
	cmd.Stdin = strings.NewReader(content)
	must(t, cmd.Run())
}

// adminConfig returns the client configuration of a peer's admin kubeconfig, with that peer as the server.
func (h host) adminConfig(t *testing.T) *rest.Config {
	t.Helper()
	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(h.run(t, "cat /etc/controld/admin.kubeconfig")))
	must(t, err)
	config.Host, config.Dial, config.QPS = "https://"+hosts.Addr(int(h))+":6443", hosts.Dial, -1
	return config
}

// check runs a shell script and returns both of its outputs. The error is nil if the script has the wanted outcome and
// prints all of texts.
func (h host) check(t *testing.T, wantSuccess bool, script string, texts ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
	defer cancel()
	out, err := hosts.Sh(ctx, int(h), "exec 2>&1; export DEBIAN_FRONTEND=noninteractive KUBECONFIG=/etc/controld/admin.kubeconfig\n"+script)
	if (err == nil) != wantSuccess || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		return out, fmt.Errorf("host %d: %s\ngot success=%v and\n%s\nwant success=%v and %q", h, script, err == nil, out, wantSuccess, texts)
	}
	return strings.TrimSpace(out), nil
}

func (h host) run(t *testing.T, script string, texts ...string) string {
	t.Helper()
	out, err := h.check(t, true, script, texts...)
	must(t, err)
	return out
}

func (h host) expectFailure(t *testing.T, script string, texts ...string) {
	t.Helper()
	_, err := h.check(t, false, script, texts...)
	must(t, err)
}

// await repeats a script until it succeeds and prints all of texts.
func (h host) await(t *testing.T, script string, texts ...string) {
	t.Helper()
	poll.UntilNoError(t, 3*time.Minute, "the command succeeds", func() error {
		_, err := h.check(t, true, script, texts...)
		return err
	}, poll.Every(2*time.Second))
}
