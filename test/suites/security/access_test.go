//go:build cluster

package security

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/test/harness/access"
)

// TestAccess_EveryRouteAndListener tries every row of access.Listeners with every identity.
func TestAccess_EveryRouteAndListener(t *testing.T) {
	bootHosts(t, 1)
	bed.Host(1).Run(t, "controld init")
	addNode(t, bed.Host(1))
	credentials := createIdentities(t)
	bed.Host(1).Run(t, "controld fencing enable --timeout 5s || [ $? = 2 ]") // A single node has no witness, so it stays unarmed.

	t.Run("the table has every route", func(t *testing.T) {
		const name = "TestAccessTable_HasEveryRoute"
		out, err := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-v", "-run", name, "../compat").CombinedOutput()
		if err != nil || !strings.Contains(string(out), "--- PASS: "+name) {
			t.Errorf("got %v and\n%s\nwant %s to pass", err, out, name)
		}
	})
	t.Run("the table has every listener", checkListeners)
	for _, listener := range access.Listeners {
		probe := newProbe(t, listener)
		for _, route := range listener.AllRoutes() {
			method, path := route.Request()
			for i, identity := range access.Identities {
				if got, detail := probe(credentials[identity], method, path); got != route.Want[i] {
					t.Errorf("%s, %s %s, as %s: got %d, want %d: %s", listener.Socket, method, path, identity, got, route.Want[i], detail)
				}
			}
		}
	}
}

func createIdentities(t *testing.T) map[string]credential {
	h := bed.Host(1)
	h.Run(t, `kubectl create namespace shop
kubectl -n shop create serviceaccount owner
kubectl -n shop create rolebinding owner --clusterrole admin --serviceaccount shop:owner
kubectl -n kube-system create serviceaccount pusher
kubectl create clusterrolebinding pusher --clusterrole tripod:image-pusher --serviceaccount kube-system:pusher`)
	h.Await(t, "kubectl -n shop get serviceaccount default")
	h.Run(t, "kubectl -n shop run web --image tripod.local/nginx:1; kubectl -n shop wait --for condition=Ready --timeout 3m pod/web")
	h.Await(t, "kubectl -n shop logs web") // The node has its serving certificate.
	node, admin := []byte(h.Run(t, "cat /var/lib/noded/pki/client.pem")), h.RESTConfig(t)
	return map[string]credential{
		"anonymous":       {},
		"pod":             {bearer: h.Run(t, "kubectl -n shop create token default --bound-object-kind Pod --bound-object-name web")},
		"namespace admin": {bearer: h.Run(t, "kubectl -n shop create token owner")},
		"node":            certificateCredential(t, node, node),
		"node token":      joinTokenCredential(t, h.Run(t, "controld token --role node -o token")),
		"peer token":      joinTokenCredential(t, h.Run(t, "controld token --role peer -o token")),
		"image pusher":    {bearer: h.Run(t, "kubectl -n kube-system create token pusher")},
		"cluster-admin":   certificateCredential(t, admin.CertData, admin.KeyData),
	}
}

// newProbe returns a function that sends a request to a listener, and returns the status and details of the response.
func newProbe(t *testing.T, listener access.Listener) func(c credential, method, path string) (int, string) {
	network, address, _ := strings.Cut(strings.Replace(listener.Socket, "*", bed.Host(1).Addr(), 1), " ")
	// These protocols have no place for a credential, so one attempt stands for all identities.
	var status int
	var detail string
	switch listener.Protocol {
	case access.UnixSocket:
		status, detail = unixSocketStatus(t, address)
	case access.DNS:
		status, detail = dnsStatus(t, network, address)
	}
	return func(c credential, method, path string) (int, string) {
		switch listener.Protocol {
		case access.HTTPS:
			status, detail := c.httpStatus(t, method, "https://"+address, path)
			if status == 0 { // The listener may require a client certificate.
				status, _ = c.handshakeStatus(t, address)
			}
			return status, detail
		case access.HTTP:
			return c.httpStatus(t, method, "http://"+address, path)
		case access.MutualTLS:
			return c.handshakeStatus(t, address)
		}
		return status, detail
	}
}

func checkListeners(t *testing.T) {
	var sockets []string
	poll.UntilNoError(t, time.Minute, "all listeners of the table are open", func() error {
		sockets = listeningSockets(t)
		for _, listener := range access.Listeners {
			if !listener.Optional && !slices.Contains(sockets, listener.Socket) {
				return fmt.Errorf("got the sockets %q, want %s among them", sockets, listener.Socket)
			}
		}
		return nil
	}, poll.Every(2*time.Second))
	for _, socket := range sockets {
		if !slices.ContainsFunc(access.Listeners, func(l access.Listener) bool { return l.Socket == socket }) {
			t.Errorf("the listener %s has no entry in test/harness/access: add one, and update docs/security/threat-model.md", socket)
		}
	}
}

var ssLocalAddress = regexp.MustCompile(`(?:LISTEN|UNCONN) +\d+ +\d+ +(\S+)`)

// listeningSockets returns the sockets of the daemons on host 1, and those of the kernel, which serves noded's tunnels.
func listeningSockets(t *testing.T) (sockets []string) {
	normalize := strings.NewReplacer("0.0.0.0:", "*:", "[::]:", "*:", bed.Host(1).Addr()+":", "HOST:")
	for network, filter := range map[string]string{"tcp": "tcp", "udp": "udp", "raw": "raw", "unix": "unix_stream,unix_seqpacket"} {
		for line := range strings.Lines(bed.Host(1).Run(t, "ss -Hlnp -A "+filter)) {
			ofDaemon := strings.Contains(line, `("controld",`) || strings.Contains(line, `("noded",`)
			ofKernel := network != "unix" && !strings.Contains(line, "users:")
			if address := ssLocalAddress.FindStringSubmatch(line); address != nil && (ofDaemon || ofKernel) {
				sockets = append(sockets, network+" "+normalize.Replace(address[1]))
			}
		}
	}
	return sockets
}
