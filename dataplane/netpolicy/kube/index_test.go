package kube

import (
	"net/netip"
	"strings"
	"testing"

	v1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/yaml"

	"github.com/tripod-cluster/tripod/dataplane/netpolicy"
	"github.com/tripod-cluster/tripod/internal/kube/staticpod"
)

// cluster is an Index with two namespaces and the pods of a small shop, each on a node of its own.
type cluster struct {
	*Index
	t    *testing.T
	pods map[string]*v1.Pod
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, pods: map[string]*v1.Pod{}}
	c.Index = NewIndex(func() (out []*v1.Pod) {
		for _, p := range c.pods {
			out = append(out, p)
		}
		return out
	})
	c.SetNamespace(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{"team": "shop"}}})
	c.SetNamespace(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "watch", Labels: map[string]string{"team": "ops"}}})
	c.setPod("shop/web", "10.0.0.1", "app=web")
	c.setPod("shop/db", "10.0.0.2", "app=db")
	c.setPod("watch/web", "10.0.0.3", "app=web")
	c.setPod("watch/probe", "10.0.0.4", "app=probe")
	return c
}

func (c *cluster) setPod(name, ip, label string) {
	ns, short, _ := strings.Cut(name, "/")
	k, v, _ := strings.Cut(label, "=")
	p := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: ns, Name: short, UID: types.UID(name), Labels: map[string]string{k: v}}}
	p.Spec.NodeName = "node-" + ip
	p.Spec.Containers = []v1.Container{{Ports: []v1.ContainerPort{{Name: "sql", ContainerPort: 5432}, {Name: "dns", ContainerPort: 53, Protocol: v1.ProtocolUDP}}}}
	p.Status.PodIPs = []v1.PodIP{{IP: ip}}
	c.pods[name] = p
	c.SetPod(p)
}

func (c *cluster) applyPolicy(text string) *networkingv1.NetworkPolicy {
	c.t.Helper()
	np := &networkingv1.NetworkPolicy{}
	if err := yaml.UnmarshalStrict([]byte(text), np); err != nil {
		c.t.Fatal(err)
	}
	c.SetPolicy(np)
	return np
}

// allowed reports whether both nodes allow a connection. to is a pod or an address, with port and protocol.
func (c *cluster) allowed(from, to string) bool {
	c.t.Helper()
	addr := func(s string) netip.Addr {
		if p := c.pods[s]; p != nil {
			return netip.MustParseAddr(p.Status.PodIPs[0].IP)
		}
		return netip.MustParseAddr(s)
	}
	host, port, _ := strings.Cut(to, ":")
	var m netpolicy.Member
	if err := m.UnmarshalText([]byte("0.0.0.0:" + port)); err != nil {
		c.t.Fatal(err)
	}
	conn := netpolicy.Conn{From: addr(from), To: addr(host), Protocol: m.Protocol, Port: m.Port}
	return c.State("node-"+conn.From.String()).Decide(conn).Allowed() && c.State("node-"+conn.To.String()).Decide(conn).Allowed()
}

// expectConnectivity takes lines of "FROM TO yes|no".
func (c *cluster) expectConnectivity(lines string) {
	c.t.Helper()
	for line := range strings.Lines(lines) {
		f := strings.Fields(line)
		if len(f) == 3 && c.allowed(f[0], f[1]) != (f[2] == "yes") {
			c.t.Errorf("%s to %s: want %s", f[0], f[1], f[2])
		}
	}
}

func TestIndex_MirrorPodUsesStaticPodUID(t *testing.T) {
	c := newCluster(t)
	uid := staticpod.UID("shop", "web", nil)
	for _, name := range []string{"shop/web", "shop/db"} { // The second pod's annotation is forged.
		c.pods[name].Annotations = map[string]string{v1.MirrorPodAnnotationKey: uid}
	}
	c.applyPolicy(`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Ingress]}}`)
	if web, db := c.State("node-10.0.0.1").Pods, c.State("node-10.0.0.2").Pods; web[uid] == nil || db["shop/db"] == nil {
		t.Errorf("got %v and %v, want web under its static pod UID and db under its API UID", web, db)
	}
}

func TestNetworkPolicy_Semantics(t *testing.T) {
	for name, x := range map[string]struct{ policy, expect string }{
		"default deny of ingress": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Ingress]}}`, `
			shop/web  shop/db:1/6    no
			watch/web shop/web:1/17  no
			shop/web  watch/web:1/6  yes
			shop/web  8.8.8.8:53/17  yes`},
		"default deny of egress": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Egress]}}`, `
			shop/web  watch/web:1/6  no
			shop/web  8.8.8.8:53/17  no
			watch/web shop/web:1/6   yes`},
		"allow all": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Ingress, Egress], ingress: [{}], egress: [{}]}}`, `
			watch/web shop/db:9/132  yes
			shop/db   8.8.8.8:53/17  yes`},
		"pods of the same namespace": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress], ingress: [{from: [{podSelector: {matchLabels: {app: web}}}], ports: [{port: 5432}]}]}}`, `
			shop/web  shop/db:5432/6  yes
			shop/web  shop/db:5432/17 no
			shop/web  shop/db:5433/6  no
			watch/web shop/db:5432/6  no
			watch/web shop/web:5432/6 yes`},
		"both selectors of one peer": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Ingress], ingress: [{from: [{namespaceSelector: {matchLabels: {team: ops}}, podSelector: {matchLabels: {app: probe}}}]}]}}`, `
			watch/probe shop/db:1/6 yes
			watch/web   shop/db:1/6 no
			shop/web    shop/db:1/6 no`},
		"one selector in each of two peers": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Ingress], ingress: [{from: [{namespaceSelector: {matchLabels: {team: ops}}}, {podSelector: {matchLabels: {app: web}}}]}]}}`, `
			watch/probe shop/db:1/6 yes
			watch/web   shop/db:1/6 yes
			shop/web    shop/db:1/6 yes
			shop/db     shop/web:1/6 no`},
		"a block with an exception, a range of ports": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.128/25]}}], ports: [{protocol: UDP, port: 100, endPort: 200}, {protocol: SCTP}]}]}}`, `
			shop/web 192.0.2.1:100/17   yes
			shop/web 192.0.2.1:200/17   yes
			shop/web 192.0.2.1:201/17   no
			shop/web 192.0.2.1:150/6    no
			shop/web 192.0.2.1:9/132    yes
			shop/web 192.0.2.200:150/17 no`},
		"CIDRs from before strict validation": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Egress], egress: [{to: [{ipBlock: {cidr: 010.1.0.0/16, except: [010.1.002.0/24]}}, {ipBlock: {cidr: "::ffff:192.0.2.0/120"}}]}]}}`, `
			shop/web 10.1.1.1:1/6  yes
			shop/web 10.1.2.1:1/6  no
			shop/web 10.2.1.1:1/6  no
			shop/web 192.0.2.9:1/6 yes`},
		"invalid selector and empty selector": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress], ingress: [{from: [{podSelector: {}}], ports: [{port: 1}]}, {from: [{podSelector: {matchLabels: {app: "not/valid"}}}], ports: [{port: 2}]}]}}`, `
			shop/web shop/db:1/6 yes
			shop/web shop/db:2/6 no`},
		"ports by name": {`{metadata: {namespace: shop, name: p}, spec: {podSelector: {}, policyTypes: [Ingress, Egress], ingress: [{ports: [{port: sql}]}], egress: [{ports: [{port: dns, protocol: UDP}]}]}}`, `
			watch/web shop/db:5432/6  yes
			watch/web shop/db:53/17   no
			shop/web  watch/web:53/17 yes
			shop/web  watch/web:53/6  no
			shop/web  8.8.8.8:53/17   no`},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.applyPolicy(x.policy)
			c.expectConnectivity(x.expect)
		})
	}
}

func TestIndex_LabelAndPodChanges(t *testing.T) {
	c := newCluster(t)
	c.applyPolicy(`{metadata: {namespace: shop, name: p}, spec: {podSelector: {matchLabels: {app: db}}, policyTypes: [Ingress], ingress: [{from: [{namespaceSelector: {matchLabels: {team: ops}}, podSelector: {matchLabels: {app: probe}}}]}]}}`)
	wake, stop := c.Watch("node-10.0.0.2")
	defer stop()
	<-wake
	step := func(what, expect string, change func()) {
		t.Helper()
		c.State("node-10.0.0.2")
		change()
		select {
		case <-wake:
		default:
			t.Errorf("%s: the node was not notified", what)
		}
		c.expectConnectivity(expect)
	}
	c.expectConnectivity("watch/probe shop/db:1/6 yes")
	step("a pod's labels", "watch/probe shop/db:1/6 no", func() { c.setPod("watch/probe", "10.0.0.4", "app=other") })
	step("and back", "watch/probe shop/db:1/6 yes", func() { c.setPod("watch/probe", "10.0.0.4", "app=probe") })
	step("a namespace's labels", "watch/probe shop/db:1/6 no", func() { c.SetNamespace(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "watch"}}) })
	step("a new pod", "shop/probe shop/db:1/6 yes", func() {
		c.SetNamespace(&v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{"team": "ops"}}})
		c.setPod("shop/probe", "10.0.0.5", "app=probe")
	})
	step("a pod terminates", "10.0.0.5 shop/db:1/6 no", func() {
		p := c.pods["shop/probe"].DeepCopy()
		p.Status.Phase = v1.PodSucceeded
		c.SetPod(p)
	})
	select {
	case <-wake:
		t.Error("got a notification without a change, want none")
	default:
	}
	c.setPod("watch/far", "10.0.0.9", "app=nobody")
	select {
	case <-wake:
		t.Error("got a notification for an unrelated pod, want none")
	default:
	}
	step("the policy is deleted", "shop/web shop/db:1/6 yes", func() { c.DeletePolicy("shop", "p") })
	if st := c.State("node-10.0.0.2"); st.Any || len(st.Pods)+len(c.podsByNode)+len(c.podsByNamespace)+len(c.populatedSets)+len(c.sets) != 0 {
		t.Errorf("got state %+v, want an empty state and Index without policies", st)
	}
}
