// Package auditapi defines the search of the peers' audit logs, and the names of the auditor's role.
package auditapi

import (
	"fmt"
	"time"

	"github.com/tripod-cluster/tripod/api/security/auditpolicy"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// AuditorRole is the ClusterRole that reads everything except Secrets, and searches the audit logs.
const AuditorRole = "tripod:auditor"

// CustomResourcesRole is the part of AuditorRole that the leader derives from the CRDs. It names each custom resource,
// because RBAC cannot allow everything but one resource.
const CustomResourcesRole = AuditorRole + ":custom-resources"

// The bounds of Query.Limit.
const (
	DefaultLimit = 100
	MaxLimit     = 10000
)

var (
	// SearchRoute searches the logs of all peers.
	SearchRoute = hostapi.Define[Query, Result](hostapi.Spec{
		Method: "GET", Path: auditpolicy.SearchPath, Listener: hostapi.PeerAPI, Caller: hostapi.Authorized, MaxResponseBytes: 128 << 20,
	})
	// LocalSearchRoute searches the log of the peer that answers.
	LocalSearchRoute = hostapi.Define[Query, Result](hostapi.Spec{
		Method: "GET", Path: "/tripod/v1/audit", Listener: hostapi.PeerAPI, Caller: hostapi.Peers, MaxResponseBytes: 128 << 20,
	})
)

// Query selects requests. A field with the zero value selects all.
type Query struct {
	// User matches the authenticated or the impersonated user, in any case, and with or without the prefix of a login.
	User string `query:"user"`
	// Verb matches exactly, except that delete includes deletecollection.
	Verb string `query:"verb"`
	// Resource is a plural name, such as deployments, in the API group Group.
	Resource string `query:"resource"`
	Group    string `query:"group"`
	// With a Resource, Namespace and Name also match the requests for a collection that includes them.
	Namespace string `query:"namespace"`
	Name      string `query:"name"`
	// Since and Until are microseconds since the Unix epoch, and are inclusive.
	Since int64 `query:"since"`
	Until int64 `query:"until"`
	// Limit is how many of the newest matches to return. Zero means DefaultLimit.
	Limit int `query:"limit"`
}

// Validate checks the limit and the order of the times.
func (q Query) Validate() error {
	if q.Limit < 0 || q.Limit > MaxLimit {
		return fmt.Errorf("the limit must be from 1 to %d, not %d", MaxLimit, q.Limit)
	}
	if q.Until != 0 && q.Until < q.Since {
		return fmt.Errorf("the search ends at %s, before it begins: exchange the two times", time.UnixMicro(q.Until).UTC().Format(time.RFC3339))
	}
	return nil
}

// Result is what `kubectl tripod audit -o json` prints.
type Result struct {
	// Requests has the newest matches, oldest first.
	Requests []Request `json:"requests"`
	// More is set if older requests match too.
	More bool  `json:"more"`
	Logs []Log `json:"logs"`
}

// Request describes an API request. It has no body, query or error message, because those can quote a Secret.
type Request struct {
	// Time is when the peer received the request.
	Time    time.Time `json:"time"`
	Peer    string    `json:"peer"`
	AuditID string    `json:"auditID"`
	// User is empty if the request was not authenticated. As is the user that it impersonated.
	User string `json:"user"`
	As   string `json:"as,omitempty"`
	// Source is the address of the connection, which a client cannot choose with a header.
	Source string `json:"source,omitempty"`
	Verb   string `json:"verb"`
	// Object is set for a resource, and Path otherwise.
	Object Object `json:"object,omitzero"`
	Path   string `json:"path,omitempty"`
	DryRun bool   `json:"dryRun,omitempty"`
	// Code is the HTTP status, or 0 if the log has no response.
	Code int `json:"code"`
	// Annotations has those of the event that Tripod has added.
	Annotations map[string]string `json:"annotations,omitempty"`
}

// Object is the target of a request for a resource.
type Object struct {
	Group       string `json:"apiGroup,omitempty"`
	Resource    string `json:"resource,omitempty"`
	Subresource string `json:"subresource,omitempty"`
	Namespace   string `json:"namespace,omitempty"`
	Name        string `json:"name,omitempty"`
}

// Log says how much of one peer's log was searched.
type Log struct {
	Peer string `json:"peer"`
	// Error says why the log was not searched.
	Error string `json:"error,omitempty"`
	// Begins is the time of the oldest record that the peer still has.
	Begins time.Time `json:"begins,omitzero"`
	// DamagedLines counts the lines that could have matched, but are not audit events.
	DamagedLines int `json:"damagedLines,omitempty"`
}
