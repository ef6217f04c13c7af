package fencing

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"

	"github.com/tripod-cluster/tripod/controlplane/peer"
	"github.com/tripod-cluster/tripod/internal/fencing"
	"github.com/tripod-cluster/tripod/pki"
)

// WitnessClient sends a peer's requests to witnesses.
type WitnessClient struct{ PKI pki.Dir }

// Ask implements Config.AskWitness. Requests are rare, so each has its own connection, which uses the current
// certificates and cannot be a stale one from before a partition.
func (c WitnessClient) Ask(ctx context.Context, witness fencing.WitnessRef, path string, lease fencing.LeaseRef) (status fencing.WitnessStatus, err error) {
	config, err := c.tlsConfig(witness.Node)
	if err != nil {
		return status, err
	}
	body, err := json.Marshal(lease)
	if err != nil {
		return status, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+witness.Address+path, bytes.NewReader(body))
	if err != nil {
		return status, err
	}
	request.Header.Set("Content-Type", "application/json")
	// This transport uses no proxy and follows no redirect. It dials with ctx, so that no attempt outlives the request.
	transport := &http.Transport{DisableKeepAlives: true, DialTLSContext: func(_ context.Context, network, address string) (net.Conn, error) {
		return (&tls.Dialer{Config: config}).DialContext(ctx, network, address)
	}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return status, err
	}
	defer func() { _ = response.Body.Close() }()
	response.Body = http.MaxBytesReader(nil, response.Body, maxRequestBytes)
	err = peer.DecodeAnswer(response, &status)
	return status, err
}

// tlsConfig requires the node's name in addition to the usual checks, because an address can pass to another node.
func (c WitnessClient) tlsConfig(node string) (*tls.Config, error) {
	ca, err := c.PKI.Authority()
	if err != nil {
		return nil, err
	}
	files := c.PKI.KubeletClient()
	own, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		return nil, fmt.Errorf("load the kubelet client certificate: %w", err)
	}
	return &tls.Config{
		RootCAs: ca.Pool(), MinVersion: tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil },
		VerifyConnection: func(state tls.ConnectionState) error {
			if name := state.PeerCertificates[0].Subject.CommonName; name != "system:node:"+node {
				return fmt.Errorf("the server is %q, not node %s", name, node)
			}
			return nil
		},
	}, nil
}
