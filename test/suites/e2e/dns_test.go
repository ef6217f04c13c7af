//go:build cluster

package e2e

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// pets have names of their own; on each host a pod can ask for them, another one from
// the host's network.
const pets = `
apiVersion: v1
kind: Service
metadata: {name: pets}
spec:
  clusterIP: None
  selector: {app: pets}
  ports: [{name: http, port: 8080}]
---
apiVersion: v1
kind: Service
metadata: {name: front}
spec:
  selector: {app: pets}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: pets}
spec:
  serviceName: pets
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: pets}}
  template:
    metadata: {labels: {app: pets}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - {name: web, image: "tripod.local/web:1", ports: [{containerPort: 8080}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: asker}
spec:
  selector: {matchLabels: {network: pods}}
  template:
    metadata: {labels: {app: asker, network: pods}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - {name: sh, image: "tripod.local/client:1", command: [sleep, "100000"]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: hostasker}
spec:
  selector: {matchLabels: {network: host}}
  template:
    metadata: {labels: {app: asker, network: host}}
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      terminationGracePeriodSeconds: 0
      containers:
      - {name: sh, image: "tripod.local/client:1", command: [sleep, "100000"]}
`

// TestNames: from every host, pods on their own network and on the host's find
// Services, single pods and ports by name, and hear at once that a name outside is
// not there. A change is seen within a second.
func TestNames(t *testing.T) {
	parallel(t)
	ns := privilegedNamespace(t)
	manifest(t, ns, pets)
	servers := waitReady(t, ns, "app=pets", 2)
	askers := waitReady(t, ns, "app=asker", 2*hosts)
	ip := map[string]string{}
	for _, p := range servers {
		ip[p.Name] = p.Status.PodIP
	}
	clusterIP := func(ns, name string) string {
		return kubectl(t, "-n", ns, "get", "service", name, "-o", "jsonpath={.spec.clusterIP}")
	}
	front := clusterIP(ns, "front")
	domain := ns + ".svc.cluster.local"

	address := func(ip string) string { return "Address: " + ip + "\n" } // the server's own has a port
	questions := []struct{ what, script, want string }{
		{"the API", "nslookup -type=a kubernetes.default.svc.cluster.local", address(clusterIP("default", "kubernetes"))},
		{"a Service", "nslookup -type=a front." + domain, address(front)},
		{"a pod of a headless Service", "nslookup -type=a pets-1.pets." + domain, address(ip["pets-1"])},
		{"a headless Service", "nslookup -type=a pets." + domain, address(ip["pets-0"])},
		{"a named port", "nslookup -type=srv _http._tcp.pets." + domain, "8080 pets-0.pets." + domain},
		{"an address", "nslookup " + front, "front." + domain},
		{"a short name, by the C library", "curl -sS --max-time 20 http://pets-0.pets:8080", "host=pets-0"},
		{"a name that is not there", "nslookup -type=a gone." + domain + " 2>&1; true", "NXDOMAIN"},
		// 6: the host could not be resolved. A resolver that gets no answer waits for 5 s, and again.
		{"a name outside", `s=$(date +%s); curl -s http://www.example.com; echo "code $?"; [ $(($(date +%s) - s)) -ge 5 ] || echo in time`, "code 6\nin time"},
	}
	var wg sync.WaitGroup
	for _, p := range askers {
		wg.Go(func() {
			for _, q := range questions {
				// Endpoints become known to each node by itself.
				if err := poll.Wait(30*time.Second, func() error {
					out, err := tryKubectl("-n", ns, "exec", p.Name, "--", "sh", "-c", q.script)
					if err == nil && !strings.Contains(out, q.want) {
						err = fmt.Errorf("got %q, want %q in it", out, q.want)
					}
					return err
				}, poll.Every(500*time.Millisecond)); err != nil {
					t.Errorf("pod %s on %s asks for %s: %v", p.Name, p.Spec.NodeName, q.what, err)
				}
			}
		})
	}
	wg.Wait()

	// Noted inside the pod, so that the way there does not count.
	kubectl(t, "-n", ns, "exec", askers[0].Name, "--", "sh", "-c", fmt.Sprintf(
		`(for i in $(seq 600); do nslookup -type=a late.%s >/dev/null 2>&1 && { date +%%s >/tmp/seen; break; }; sleep 0.1; done) >/dev/null 2>&1 &`, domain))
	manifest(t, ns, "apiVersion: v1\nkind: Service\nmetadata: {name: late}\nspec: {ports: [{port: 80}]}\n")
	made := time.Now()
	eventually(t, time.Minute, "a new Service has a name", func() error {
		out, err := tryKubectl("-n", ns, "exec", askers[0].Name, "--", "cat", "/tmp/seen")
		if err != nil {
			return err
		}
		var seen int64
		if _, err := fmt.Sscan(out, &seen); err != nil {
			return err
		}
		if late := time.Unix(seen, 0).Sub(made); late > time.Second {
			t.Errorf("the name was there %v after the Service", late)
		}
		return nil
	})
}

// resolve asks the node's own server for an address, from a network namespace of the fleet.
func resolve(ns, name string) error {
	c, err := dialFrom(ns)(context.Background(), "udp", "10.96.0.10:53")
	if err != nil {
		return err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(3 * time.Second))
	r, _, err := new(dns.Client).ExchangeWithConn(new(dns.Msg).SetQuestion(name, dns.TypeA), &dns.Conn{Conn: c})
	if err == nil && len(r.Answer) == 0 {
		err = fmt.Errorf("no address in %v", r)
	}
	return err
}

// TestNamesWithoutTheControlPlane: names are answered while no API serves, also by a
// noded that is restarted meanwhile.
func TestNamesWithoutTheControlPlane(t *testing.T) {
	enter(t, stageBeforeOutage)
	in(t, 1, "controld dns host set offline.test 198.51.100.1")
	t.Cleanup(func() { in(t, 1, "controld dns host remove offline.test") })
	enterOutageStage(t, stageNoPeers)
	runOnHosts(t, "! systemctl is-active -q controld", 1, 2, 3)
	for i := 1; i <= hosts; i++ {
		for _, when := range []string{"before", "after"} {
			if when == "after" {
				in(t, i, "systemctl restart noded")
			}
			// The host itself reaches the server as its pods do.
			eventually(t, 30*time.Second, fmt.Sprintf("host %d, %s a restart of noded", i, when), func() error {
				return errors.Join(resolve(cluster.Host(i), "kubernetes.default.svc.cluster.local."), resolve(cluster.Host(i), "offline.test."))
			})
		}
	}
}
