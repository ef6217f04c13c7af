//go:build cluster

package doctor

import (
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/miekg/dns"
	"k8s.io/client-go/util/cert"

	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// site gives every check a target. Its DNS server, webhook and aggregated API run in this process, on the switch.
type site struct {
	dnsIsDead, webhookFails atomic.Bool
}

// smallStateDisk moves controld's state to a sparse loop device, which tests can fill and throttle without affecting
// the machine's disk.
const smallStateDisk = `
mountpoint -q /var/lib/controld && exit
truncate -s 4G /var/state.img
mkfs.ext4 -q -m 0 -N 8192 -J size=16 /var/state.img
systemctl stop controld
mv /var/lib/controld /var/lib/controld.old
mkdir /var/lib/controld
mount -o loop /var/state.img /var/lib/controld
rmdir /var/lib/controld/lost+found
cp -a /var/lib/controld.old/. /var/lib/controld/
systemctl start controld`

const namespaces = `
for name in shop isolated; do
  kubectl create namespace $name --dry-run=client -o yaml | kubectl apply -f -
  kubectl label --overwrite namespace $name pod-security.kubernetes.io/enforce=baseline
done`

const webServers = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web, namespace: %s}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 0
      tolerations: [{operator: Exists}]
      containers: [{name: web, image: "tripod.local/web:1", imagePullPolicy: Always}]
---`

// The session affinity keeps a probe's retries on one backend, so that they cannot hide a backend that it never reaches.
const serviceAndPolicy = `
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec: {type: LoadBalancer, sessionAffinity: ClientIP, ipFamilyPolicy: RequireDualStack, selector: {app: web}, ports: [{port: 80, targetPort: 8080}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny-all, namespace: isolated}
spec: {podSelector: {}, policyTypes: [Ingress, Egress]}`

const extensions = `
apiVersion: v1
kind: Service
metadata: {name: extension, namespace: shop}
spec: {ports: [{name: https, port: 443}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: extension, namespace: shop, labels: {kubernetes.io/service-name: extension}}
addressType: IPv4
ports: [{name: https, port: 8443}]
endpoints: [{addresses: [%[1]s], conditions: {ready: true}}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy}
webhooks:
- name: policy.example.com
  admissionReviewVersions: [v1]
  sideEffects: None
  clientConfig: {service: {namespace: shop, name: extension, path: /validate}, caBundle: %[2]s}
  rules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.example.com}
spec: {group: example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 1, service: {namespace: shop, name: extension}, caBundle: %[2]s}`

func setUpSite(t *testing.T) *site {
	s := &site{}
	bed.Host(3).Run(t, smallStateDisk)
	bed.Host(1).Await(t, "controld status")
	bed.Host(1).Run(t, "controld supply add --unsigned /srv/images/web.tar"+namespaces)
	bed.Host(1).Run(t, "kubectl taint --overwrite node "+bed.Host(2).Name()+" dedicated=test:NoExecute")
	inject(t, onSwitch, "ip link add second up type veth peer name eth1 netns "+bed.Host(2).Name(), "ip link delete second")
	bed.Host(2).Run(t, "ip address add 198.51.100.12/24 dev eth1; ip link set eth1 up")
	// A firewall that blocks nothing of the cluster's is no finding.
	inject(t, 2, "iptables -A INPUT -p tcp --dport 23 -j DROP", "iptables -D INPUT -p tcp --dport 23 -j DROP")
	s.serveDNS(t)
	for host := 1; host <= 3; host++ {
		inject(t, host, "echo nameserver "+bed.Cluster().Gateway()+" >/etc/resolv.conf", ": >/etc/resolv.conf")
	}
	apply(t, fmt.Sprintf(webServers, "shop")+fmt.Sprintf(webServers, "isolated")+serviceAndPolicy)
	bed.Host(1).Run(t, "kubectl -n shop rollout status daemonset/web; kubectl -n isolated rollout status daemonset/web")
	apply(t, fmt.Sprintf(extensions, bed.Cluster().Gateway(), base64.StdEncoding.EncodeToString(s.serveExtensions(t))))
	return s
}

func (s *site) serveDNS(t *testing.T) {
	server := &dns.Server{Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		if !s.dnsIsDead.Load() {
			_ = w.WriteMsg(new(dns.Msg).SetRcode(query, dns.RcodeNameError))
		}
	})}
	testbed.Must(t, bed.Fleet.Inside(bed.Fleet.Switch(), func() (err error) {
		server.PacketConn, err = net.ListenPacket("udp", bed.Cluster().Gateway()+":53")
		return err
	}))
	go func() { _ = server.ActivateAndServe() }()
	t.Cleanup(func() { _ = server.Shutdown() })
}

// serveExtensions starts the webhook and the aggregated API, and returns their CA bundle.
func (s *site) serveExtensions(t *testing.T) []byte {
	chain, key, err := cert.GenerateSelfSignedCertKey("extension.shop.svc", nil, nil)
	testbed.Must(t, err)
	pair, err := tls.X509KeyPair(chain, key)
	testbed.Must(t, err)
	mux := http.NewServeMux()
	mux.HandleFunc("/apis/example.com/v1", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"apiVersion":"v1","kind":"APIResourceList","groupVersion":"example.com/v1","resources":[{"name":"things","kind":"Thing","verbs":["get"]}]}`)
	})
	mux.HandleFunc("/validate", func(w http.ResponseWriter, r *http.Request) {
		var review struct {
			Request struct{ UID, Namespace string }
		}
		if json.NewDecoder(r.Body).Decode(&review) != nil || s.webhookFails.Load() {
			http.Error(w, "the policy database is corrupt", http.StatusInternalServerError)
			return
		}
		// It denies doctor's dry run, which is no fault.
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion":"admission.k8s.io/v1","kind":"AdmissionReview","response":{"uid":%q,"allowed":%t}}`, review.Request.UID, review.Request.Namespace != "default")
	})
	var listener net.Listener
	testbed.Must(t, bed.Fleet.Inside(bed.Fleet.Switch(), func() (err error) {
		listener, err = tls.Listen("tcp", bed.Cluster().Gateway()+":8443", &tls.Config{Certificates: []tls.Certificate{pair}})
		return err
	}))
	server := &http.Server{Handler: mux, ErrorLog: log.New(io.Discard, "", 0)}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return chain
}
