package cis

import (
	"strings"
	"time"

	"github.com/tripod-cluster/tripod/api/evidence"
)

const (
	// kubeletReadOnlyPort is where a kubelet can serve its pods without authentication.
	kubeletReadOnlyPort = 10255

	fixRenewal         = "Check `noded status` on the node, and `kubectl get csr`."
	fixServiceFileMode = fixMode600 + " With the CIS profile, noded does this when it starts."
)

var noProxyKubeconfig = noCounterpart("the Service proxy is part of noded and uses the credentials of 4.1.5")

// nodeControls is section 4.
var nodeControls = []control{
	{"4.1.1", automated, "noded's unit files are private", onNodes(func(n *nodeState) finding { return modeAtMost(0o600, n.UnitFiles) }),
		fixServiceFileMode},
	{"4.1.2", automated, "noded's unit files belong to root", onNodes(func(n *nodeState) finding { return ownedByRoot(n.UnitFiles) }),
		fixRootOwner},
	{"4.1.3", manual, "The Service proxy's kubeconfig is private", noProxyKubeconfig, ""},
	{"4.1.4", manual, "The Service proxy's kubeconfig belongs to root", noProxyKubeconfig, ""},
	{"4.1.5", automated, "The node's credentials are private", onNodes(func(n *nodeState) finding { return modeAtMost(0o600, n.CredentialFiles) }),
		fixMode600},
	{"4.1.6", automated, "The node's credentials belong to root", onNodes(func(n *nodeState) finding { return ownedByRoot(n.CredentialFiles) }),
		fixRootOwner},
	{"4.1.7", manual, "Only its owner can change the node's CA bundle", onNodes(func(n *nodeState) finding { return modeAtMost(0o644, n.CAFiles) }),
		fixMode600},
	{"4.1.8", manual, "The node's CA bundle belongs to root", onNodes(func(n *nodeState) finding { return ownedByRoot(n.CAFiles) }),
		fixRootOwner},
	{"4.1.9", automated, "noded's configuration file is private", onNodes(func(n *nodeState) finding { return modeAtMost(0o600, n.ConfigFiles) }),
		fixServiceFileMode},
	{"4.1.10", automated, "noded's configuration file belongs to root", onNodes(func(n *nodeState) finding { return ownedByRoot(n.ConfigFiles) }),
		fixRootOwner},
	{"4.2.1", automated, "The kubelet API refuses anonymous requests", onNodes(func(n *nodeState) finding { return n.api.refusesAnonymous() }),
		fixPackagedBuild},
	{"4.2.2", automated, "The kubelet API authorizes requests", onNodes(func(n *nodeState) finding { return n.api.refusesUnprivileged() }),
		"Remove the role bindings that give every user nodes/proxy or nodes/pods. A node caches a permission for five minutes."},
	{"4.2.3", automated, "The kubelet API verifies client certificates", onNodes(func(n *nodeState) finding { return n.api.verifiesClients() }),
		fixCertificates},
	{"4.2.4", manual, "There is no read-only kubelet port", onNodes(noReadOnlyPort), "Do not use port 10255 in noded.yaml."},
	{"4.2.5", manual, "Idle exec and port-forward streams time out", onNodes(streamIdleTimeout),
		"Do not set stream_idle_timeout to 0 in containerd's configuration."},
	{"4.2.6", automated, "The kubelet creates its iptables helper chains", noCounterpart("noded manages its own packet rules and has no such setting"),
		""},
	{"4.2.7", manual, "A node's name is its host name", onNodes(nodeNameIsHostname),
		"Leave nodeName in noded.yaml empty when a node joins."},
	{"4.2.8", manual, "The node's Event rate limit suits the site", noCounterpart("noded has no separate rate limit setting for Events"),
		""},
	{"4.2.9", manual, "The kubelet API has a certificate of the cluster CA", onNodes(nodeServesTLS), fixRenewal},
	{"4.2.10", automated, "The node's client certificate is renewed", onNodes(func(n *nodeState) finding { return renewedInTime(n.ClientCertificate, n.observedAt) }),
		fixRenewal},
	{"4.2.11", manual, "The node's serving certificate is renewed", onNodes(func(n *nodeState) finding { return renewedInTime(n.servingCertificate, n.observedAt) }),
		fixRenewal},
	{"4.2.12", manual, "The kubelet API accepts only strong cipher suites", onNodes(func(n *nodeState) finding { return n.api.refusesWeakCiphers() }),
		fixHarden},
	{"4.2.13", manual, "The number of processes in a pod is limited", onNodes(podPidsLimit),
		"Set podPidsLimit in noded.yaml to a positive number and restart noded, or remove the key and run `controld harden --profile cis`."},
	{"4.2.14", manual, "Containers get a seccomp profile by default", onNodes(seccompDefault),
		"Set seccompDefault in noded.yaml to true and restart noded, or run `controld harden --profile cis`."},
	{"4.3.1", automated, "The Service proxy's status port is local", onNodes(proxyStatusPortLocal), fixPackagedBuild},
}

func noReadOnlyPort(n *nodeState) finding {
	for _, l := range n.Listeners {
		if l.Port() == kubeletReadOnlyPort {
			return fail("noded listens on " + l.String())
		}
	}
	return pass("noded does not listen on port 10255")
}

func streamIdleTimeout(*nodeState) finding {
	return review("the container runtime ends idle streams; check stream_idle_timeout in `containerd config dump`")
}

func nodeNameIsHostname(n *nodeState) finding {
	if strings.EqualFold(n.Hostname, n.name) {
		return pass("the names are equal")
	}
	return review("the host name is " + n.Hostname)
}

func nodeServesTLS(n *nodeState) finding {
	return verification{OK: n.observedAt.Before(n.servingCertificate.NotAfter)}.finding("the port presented a valid certificate of the cluster CA for this node")
}

// renewedInTime fails for a certificate that noded should have replaced by now. Renewal has no setting to inspect.
func renewedInTime(v evidence.Validity, now time.Time) finding {
	if v.NotAfter.Sub(now) <= v.NotAfter.Sub(v.NotBefore)/20 {
		return fail("renewal is overdue: the certificate in use is valid until " + v.NotAfter.UTC().Format(time.RFC3339))
	}
	return pass("the certificate in use is not overdue for its automatic renewal")
}

func podPidsLimit(n *nodeState) finding {
	return passIf(n.PodPidsLimit > 0, "noded runs with podPidsLimit %d", n.PodPidsLimit)
}

func seccompDefault(n *nodeState) finding {
	return passIf(n.SeccompDefault, "noded runs with seccompDefault %t", n.SeccompDefault)
}

func proxyStatusPortLocal(n *nodeState) finding {
	for _, l := range n.Listeners {
		if int(l.Port()) == n.ProxyStatusPort && !l.Addr().IsLoopback() {
			return fail("noded listens on " + l.String())
		}
	}
	return pass("the port is closed or bound to a loopback address")
}
