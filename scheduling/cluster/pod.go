package cluster

import (
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/version"
	baseversion "k8s.io/component-base/version"
	"k8s.io/component-helpers/nodedeclaredfeatures"
	"k8s.io/component-helpers/nodedeclaredfeatures/features"
	corehelpers "k8s.io/component-helpers/scheduling/corev1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"
)

// Pod is a pod with what the scheduler asks of it, worked out once.
type Pod struct {
	// Pod is nil in the result of PodOfRow. Built-in plugins must therefore not read it for other pods than the one that
	// they place.
	*corev1.Pod
	Priority int32
	Requests Resources
	ForScore Resources // Requests, with a small amount for containers that ask for nothing
	Ports    []HostPort
	Affinity nodeaffinity.RequiredNodeAffinity
	// Terms are its wishes about other pods; nil where it has none.
	Terms *Terms
	// Invalid says why Terms cannot be read; the pod fits nowhere then.
	Invalid error
	// Owner is the controller of the pod, empty where there is none.
	Owner types.UID
	// Claims are those of its volumes, as namespace/name.
	Claims []string
	// Features are those that the node's agent has to declare for the pod.
	Features []string

	packedPod // kind is set while the pod counts on a node, and the rest by PodOfRow
	template  string
}

// HostPort is a port of the host that a pod takes.
type HostPort struct {
	Protocol corev1.Protocol
	IP       string
	Port     int32
}

const anyIP, anyIPv6 = "0.0.0.0", "::"

// Conflicts says whether both cannot be taken on one host.
func (p HostPort) Conflicts(o HostPort) bool {
	return p.Port == o.Port && p.Protocol == o.Protocol && (covers(p.IP, o.IP) || covers(o.IP, p.IP))
}

// covers is stricter than kube-scheduler for "::", which would receive the traffic of any other IPv6 address.
func covers(ip, other string) bool {
	return ip == other || ip == anyIP || ip == anyIPv6 && strings.Contains(other, ":")
}

// NewPod works out what the scheduler needs. p is not copied and must not change.
func NewPod(p *corev1.Pod) *Pod {
	q := &Pod{Pod: p, Priority: corehelpers.PodPriority(p), Requests: OfPod(p), Affinity: nodeaffinity.GetRequiredNodeAffinity(p)}
	q.ForScore = forScore(p, q.Requests)
	q.Terms, q.Invalid = parseTerms(p)
	q.Claims, q.Features = claimsOf(p), featuresOf(p)
	for _, r := range p.OwnerReferences {
		if r.Controller != nil && *r.Controller {
			q.Owner = r.UID
		}
	}
	for i := range p.Spec.InitContainers {
		// An init container that has ended holds no port; a sidecar does not end.
		if c := &p.Spec.InitContainers[i]; c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			q.Ports = appendPorts(q.Ports, c, p.Spec.HostNetwork)
		}
	}
	for i := range p.Spec.Containers {
		q.Ports = appendPorts(q.Ports, &p.Spec.Containers[i], p.Spec.HostNetwork)
	}
	return q
}

// current is the version of Kubernetes whose rules hold: what every supported node
// has is not asked for any more.
var current = version.MustParse(baseversion.DefaultKubeBinaryVersion)

func featuresOf(p *corev1.Pod) []string {
	info := &nodedeclaredfeatures.PodInfo{Spec: &p.Spec}
	var out []string
	for _, f := range features.AllFeatures {
		if last := f.MaxVersion(); (last == nil || !current.GreaterThan(last)) && f.InferForScheduling(info) {
			out = append(out, f.Name())
		}
	}
	return out
}

func appendPorts(to []HostPort, c *corev1.Container, hostNetwork bool) []HostPort {
	for _, port := range c.Ports {
		if port.HostPort <= 0 {
			continue
		}
		h := HostPort{Protocol: port.Protocol, IP: port.HostIP, Port: port.HostPort}
		if h.Protocol == "" {
			h.Protocol = corev1.ProtocolTCP
		}
		if h.IP == "" || h.IP == anyIPv6 && hostNetwork { // A socket on "::" usually takes the IPv4 port too.
			h.IP = anyIP
		}
		to = append(to, h)
	}
	return to
}
