package cis

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/diagnostics/evidence"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
)

// nodeState is a node's report about itself, and what the auditing peer observes on the node's kubelet API.
type nodeState struct {
	evidence.Node
	name               string
	observedAt         time.Time
	api                httpsProbe
	servingCertificate evidence.Validity
}

// inspectNode fetches a node's report with the certificate kubeletClient, and then probes the node. A node writes its
// own address, so the probes are sent only after the server has proved to be that node.
func inspectNode(ctx context.Context, node *corev1.Node, kubeletClient tls.Certificate, c probeCredentials) (*nodeState, error) {
	address, port := nodeAddress(node), int(node.Status.DaemonEndpoints.KubeletEndpoint.Port)
	if address == "" || port == 0 {
		return nil, errors.New("the Node's status has no address and port")
	}
	e := endpoint{address: hostport.Join(address, port), serverName: address, roots: c.roots}
	response, err := e.get(ctx, evidence.NodePath, kubeletClient)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	cert := response.TLS.PeerCertificates[0]
	if cert.Subject.CommonName != "system:node:"+node.Name {
		return nil, fmt.Errorf("the server at %s is %s, not this node", e.address, cert.Subject.CommonName)
	}
	if response.StatusCode == http.StatusNotFound {
		return nil, errors.New("the node runs a release without the audit: upgrade noded")
	}
	s := &nodeState{name: node.Name, observedAt: time.Now(), servingCertificate: evidence.Validity{NotBefore: cert.NotBefore, NotAfter: cert.NotAfter}}
	if err := peer.DecodeAnswer(response, &s.Node); err != nil {
		return nil, err
	}
	s.api, err = probeHTTPS(ctx, e, "/pods", c)
	return s, err
}

// nodeAddress returns the address that the API server uses for a node.
func nodeAddress(node *corev1.Node) string {
	for _, kind := range []corev1.NodeAddressType{corev1.NodeInternalIP, corev1.NodeExternalIP, corev1.NodeHostName} {
		for _, a := range node.Status.Addresses {
			if a.Type == kind {
				return a.Address
			}
		}
	}
	return ""
}
