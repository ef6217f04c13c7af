// Package pki makes and reads what a cluster trusts: its certificate
// authorities, the certificates of one peer, join tokens and kubeconfigs.
//
// A cluster has four authorities and one key pair, made by its first peer and handed
// to the others when they join:
//
//	ca              API serving, clients (admin, kubelets), kubelet serving
//	peer-ca         raft peers, both directions
//	etcd/ca         the etcd v3 port: server and clients
//	front-proxy-ca  the aggregation layer's identity towards extension servers
//	sa              signs ServiceAccount tokens
//
// They end, and are followed by another Generation, which the one before certifies
// (cross certificates): who knows only the older authorities trusts what the newer ones
// issue, so that nobody needs to be told at once.
//
// A site CA can certify the key of the cluster CA. The cluster CA then has two certificates with the same subject and
// key. The API sends the site's one to its clients, and the self-signed one remains the cluster's trust anchor. Other
// certificates of the site therefore never authenticate, and the site's path length limit and expiry dates do not
// affect the cluster.
//
// All keys are ECDSA P-256 by default. The ServiceAccount key may be RSA 2048,
// for token verifiers outside the cluster that need RS256. A cluster CA under a
// site CA may have another type: see CAKeyForRequest. Private keys are
// written 0600, by rename, and never logged.
package pki
