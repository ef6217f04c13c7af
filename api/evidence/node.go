package evidence

import (
	"net/netip"
	"time"

	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// NodeRoute returns a node's report. It needs the permission for nodes/configz.
var NodeRoute = hostapi.Define[hostapi.None, Node](hostapi.Spec{Method: "GET", Path: "/configz/cis", Listener: hostapi.KubeletAPI, Caller: hostapi.Authorized})

// Node is what noded reports about itself and its host.
type Node struct {
	Hostname string `json:"hostname"`

	UnitFiles       []File `json:"unitFiles"`
	ConfigFiles     []File `json:"configFiles"`
	CredentialFiles []File `json:"credentialFiles"`
	CAFiles         []File `json:"caFiles"`
	CNIFiles        []File `json:"cniFiles"`

	Listeners       []netip.AddrPort `json:"listeners"`
	ProxyStatusPort int              `json:"proxyStatusPort"`

	ClientCertificate Validity `json:"clientCertificate"`
	PodPidsLimit      int      `json:"podPidsLimit"`
	SeccompDefault    bool     `json:"seccompDefault"`

	// EnforcesNetworkPolicies is false if noded leaves network policies to another program.
	EnforcesNetworkPolicies bool   `json:"enforcesNetworkPolicies"`
	NetworkPolicyProblem    string `json:"networkPolicyProblem,omitempty"`
}

// Validity is the validity period of a certificate.
type Validity struct {
	NotBefore time.Time `json:"notBefore"`
	NotAfter  time.Time `json:"notAfter"`
}
