package cis

// etcdControls is section 2. The Raft port takes the place of etcd's peer port.
var etcdControls = []control{
	{"2.1", automated, "The etcd port uses TLS", onEtcdPort(servesCertificateOfCA), fixCertificates},
	{"2.2", automated, "The etcd port requires client certificates", onEtcdPort(requiresClientCertificate), fixCertificates},
	{"2.3", automated, "The etcd port's certificate is issued by a CA", onEtcdPort(servesCertificateOfCA), fixCertificates},
	{"2.4", automated, "The Raft port uses TLS", onRaftPort(servesCertificateOfCA), fixCertificates},
	{"2.5", automated, "The Raft port requires client certificates", onRaftPort(requiresClientCertificate), fixCertificates},
	{"2.6", automated, "The Raft port's certificate is issued by a CA", onRaftPort(servesCertificateOfCA), fixCertificates},
	{"2.7", manual, "The store does not trust the cluster CA", onPeers(storeRefusesClusterCA),
		"Remove the cluster CA from etcd/ca.crt and peer-ca.crt in the PKI directory."},
}

func onEtcdPort(f func(mutualTLSProbe) finding) check {
	return onPeers(func(p *PeerState) finding {
		if p.Etcd.Disabled {
			return notApplicable("controld does not listen on the etcd port")
		}
		return f(p.Etcd)
	})
}

func onRaftPort(f func(mutualTLSProbe) finding) check {
	return onPeers(func(p *PeerState) finding { return f(p.Raft) })
}

func servesCertificateOfCA(p mutualTLSProbe) finding {
	return p.ServingCertificate.finding("the port presented a valid certificate of its CA")
}

func requiresClientCertificate(p mutualTLSProbe) finding {
	return p.RequiresClientCert.finding("the port refused a client without a certificate, and one with a certificate of an unknown CA")
}

func storeRefusesClusterCA(p *PeerState) finding {
	if !p.Etcd.Disabled && !p.Etcd.RefusesClusterCA.OK {
		return fail("etcd port: " + p.Etcd.RefusesClusterCA.Error)
	}
	if !p.Raft.RefusesClusterCA.OK {
		return fail("Raft port: " + p.Raft.RefusesClusterCA.Error)
	}
	return pass("the store's ports refused a client certificate of the cluster CA")
}
