// Package csr approves the certificate requests of nodes, signs approved
// requests with the cluster CA, and deletes requests that are over.
//
// Reads CertificateSigningRequests, nodes, and asks the API server's authorizer
// whether the requestor may; writes approval, certificate and conditions.
//
// What it approves:
//   - a node's first client certificate (system:node:NAME in system:nodes), from
//     a requestor that may create certificatesigningrequests/nodeclient, such as
//     a join token, unless a node of that name is alive, or the name is a peer's
//     and the request came from another host. The name of another host's Node, or
//     of a removed node, needs a token that was made for it;
//   - a node's next client certificate, from that node itself, if it may create
//     certificatesigningrequests/selfnodeclient;
//   - a node's serving certificate, from that node itself, for names and
//     addresses that its Node object reports and that belong neither to the API,
//     nor to a Service, nor to another host.
//
// It signs for kubernetes.io/kube-apiserver-client-kubelet,
// kubernetes.io/kubelet-serving and kubernetes.io/kube-apiserver-client; the
// last is approved by people only. The Ledger records each client certificate, and
// refuses a request that a revoked certificate has made.
package csr
