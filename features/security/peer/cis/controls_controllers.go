package cis

import (
	"strings"
)

const fixController = "Run `controld status` on the leader to see why the controller does not work."

// controllerControls is sections 1.3 and 1.4. The controllers and the scheduler share the API server's process, so its
// profiling endpoint and its sockets are theirs too.
var controllerControls = []control{
	{"1.3.1", manual, "Terminated pods are garbage collected", controllerHealthy("podgc"), fixController},
	{"1.3.2", automated, "The controllers cannot be profiled", onPeers(profilingOff), fixHarden},
	{"1.3.3", automated, "Each controller has its own identity", onPeers(controllerIdentities), fixHarden},
	{"1.3.4", automated, "The controllers have a key to sign ServiceAccount tokens", onPeers(tokenSigningKey), fixCertificates},
	{"1.3.5", automated, "Pods receive the CA that verifies the API", onPeers(publishedCA), fixController},
	{"1.3.6", automated, "Nodes can renew their serving certificates", controllerHealthy("csr"), fixController},
	{"1.3.7", automated, "The controllers expose no port to the network", onPeers(noOtherPorts), fixPackagedBuild},
	{"1.4.1", automated, "The scheduler cannot be profiled", onPeers(profilingOff), fixHarden},
	{"1.4.2", automated, "The scheduler exposes no port to the network", onPeers(noOtherPorts), fixPackagedBuild},
}

func controllerHealthy(name string) check {
	return onCluster(func(c *clusterState) finding {
		for _, p := range c.peers {
			if p.err != nil {
				continue
			}
			for _, task := range p.state.LeaderTasks {
				if task.Name == "controller/"+name && task.Healthy {
					return pass("the " + name + " controller is healthy on " + p.name)
				}
			}
		}
		return fail("no peer reports a healthy " + name + " controller")
	})
}

func controllerIdentities(p *PeerState) finding {
	return p.ControllerIdentities.finding("the sampled controllers (" + strings.Join(sampledControllers, ", ") + ") authenticate as different users outside " + mastersGroup)
}

func tokenSigningKey(p *PeerState) finding {
	return p.TokenSigningKey.finding("the signing key is readable, and the API server trusts it")
}

func publishedCA(p *PeerState) finding {
	return p.PublishedCA.finding("every ConfigMap kube-root-ca.crt verifies the certificate on the API port")
}

func noOtherPorts(p *PeerState) finding {
	for _, l := range p.OtherListeners {
		if !l.Addr().IsLoopback() {
			return fail("controld also listens on " + l.String())
		}
	}
	return pass("controld exposes no TCP port other than those of the API, etcd and Raft")
}
