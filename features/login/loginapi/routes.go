// Package loginapi defines the routes of `kubectl tripod login` and `controld login`.
package loginapi

import "github.com/tripod-cluster/tripod/internal/hostapi"

// Prefix begins each name of a user or group from the directory, so that none can equal a built-in one.
const Prefix = "ldap:"

var (
	// LoginRoute exchanges a password for a certificate. It refuses with status 403, or with 429 after too many failures.
	LoginRoute = hostapi.Define[Request, Response](hostapi.Spec{
		Method: "POST", Path: "/tripod/v1/login", Listener: hostapi.PeerAPI, Caller: hostapi.Anonymous, MaxRequestBytes: 8 << 10,
	})
	// CheckRoute tests the directory from this peer.
	CheckRoute = hostapi.Define[CheckQuery, Check](hostapi.Spec{
		Method: "GET", Path: "/v1/login", Listener: hostapi.AdminSocket, Store: hostapi.NeedsNothing,
	})
)

// Request must never be logged.
type Request struct {
	Name     string `json:"name"`
	Password string `json:"password"`
	// CSR is a PKCS #10 request in DER for an ECDSA P-256 key. Its subject and extensions are ignored.
	CSR []byte `json:"csr"`
}

// Response holds PEM.
type Response struct {
	Certificate string `json:"certificate"`
	// Authorities are the cluster's current CAs, with which a workstation follows a rotation.
	Authorities string `json:"authorities"`
}

// CheckQuery may name a person to look up.
type CheckQuery struct {
	Name string `query:"name"`
}

// Check is what `controld login -o json` prints.
type Check struct {
	Directories []DirectoryStatus `json:"directories"`
	// Server and CAHash are the arguments of a first login.
	Server string `json:"server"`
	CAHash string `json:"caHash"`
	// User and Groups are what a login of the queried name would get.
	User   string   `json:"user,omitempty"`
	Groups []string `json:"groups,omitempty"`
}

// DirectoryStatus is the result of connecting to one server, and of searching its two bases.
type DirectoryStatus struct {
	URL   string `json:"url"`
	Error string `json:"error,omitempty"`
}
