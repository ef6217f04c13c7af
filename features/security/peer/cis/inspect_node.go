package cis

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/evidence"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/internal/host/hostport"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// nodeState is a node's report about itself, and what the auditing peer observes on the node's kubelet API.
type nodeState struct {
	evidence.Node
	name               string
	observedAt         time.Time
	api                httpsProbe
	servingCertificate evidence.Validity
}

// inspectNode fetches a node's report, and then probes the node. A node writes its own address, so the probes are sent
// only after the server has proved to be that node.
func inspectNode(ctx context.Context, client *hostclient.Client, node hostclient.Host, c probeCredentials) (*nodeState, error) {
	fetchCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	response, err := hostapi.Open(fetchCtx, client.Target(node), evidence.NodeRoute, hostapi.None{})
	if errors.Is(err, hostapi.ErrUnsupported) {
		return nil, fmt.Errorf("%w: the node must run noded", err)
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	cert := response.TLS.PeerCertificates[0]
	s := &nodeState{name: node.Name, observedAt: time.Now(), servingCertificate: evidence.Validity{NotBefore: cert.NotBefore, NotAfter: cert.NotAfter}}
	if err := peer.DecodeAnswer(response, &s.Node); err != nil {
		return nil, err
	}
	e := endpoint{address: hostport.Join(node.Address, node.Port), serverName: node.Address, roots: c.roots}
	s.api, err = probeHTTPS(ctx, e, "/pods", c)
	return s, err
}
