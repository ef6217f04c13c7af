// Package auditpolicy has the built-in audit policy. The benchmarks also give it to upstream's API server.
package auditpolicy

import (
	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/api/fencing"
	"github.com/tripod-cluster/tripod/api/sitebackup"
)

const (
	// InternalGroup is the group of the clients inside controld that act under a name of their own.
	InternalGroup = "system:tripod:internal"
	// SetupPath is the route that serves a joining host's apt setup.
	SetupPath = "/tripod/v1/setup"
	// SearchPath is the route that searches the audit logs. Its reads are recorded, like those of SetupPath.
	SearchPath = "/tripod/v1/inspect/audit"
	// AuditorLabel, with the value "true", adds the rules of a ClusterRole to those of tripod:auditor.
	AuditorLabel = "tripod.dev/aggregate-to-auditor"
)

// Default records who changed what, who read Secrets or searched logs, and who opened a stream into a pod or node. Those streams need a
// rule of their own because a WebSocket request is a GET. Bodies are left out: they hold Secrets and tokens. Also left out
// are other reads and the constant routine writes: status, leases, events, endpoints, bindings and access reviews.
var Default = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: None
  users: ["system:apiserver"]
  verbs: [get, list, watch]
- level: None
  userGroups: ["` + InternalGroup + `", "` + controllerauth.Group + `"]
  verbs: [get, list, watch]
- level: Metadata
  resources:
  - {group: "", resources: [secrets, pods/exec, pods/attach, pods/portforward, pods/proxy, services/proxy, nodes/proxy]}
- level: Metadata
  nonResourceURLs: [` + SetupPath + `, ` + SearchPath + `, /tripod/v1/pod-logs]
- level: None
  verbs: [get, list, watch]
- level: None
  resources:
  - {group: "", resources: [events]}
  - {group: events.k8s.io, resources: [events]}
  - {group: coordination.k8s.io, resources: [leases]}
  - {group: authentication.k8s.io, resources: [tokenreviews]}
  - {group: authorization.k8s.io, resources: [subjectaccessreviews, selfsubjectaccessreviews, selfsubjectrulesreviews, localsubjectaccessreviews]}
- level: None
  userGroups: ["system:nodes"]
  nonResourceURLs: ["` + fencing.SyncRoute.Path + `", "` + fencing.SuspectsRoute.Path + `"]
- level: None
  userGroups: ["system:nodes"]
  verbs: [head, post]
  nonResourceURLs: ["` + sitebackup.GatewayPath + `*"]
- level: None
  userGroups: ["system:masters"]
  nonResourceURLs: ["` + sitebackup.DirectoryPath + `*"]
- level: None
  userGroups: ["system:nodes"]
  resources:
  - {group: "", resources: [nodes/status, pods/status]}
- level: None
  users: ["system:apiserver"]
  resources:
  - {group: "*", resources: ["*/status"]}
  - {group: "", resources: [endpoints, pods/binding]}
  - {group: discovery.k8s.io, resources: [endpointslices]}
- level: None
  userGroups: ["` + controllerauth.Group + `"]
  resources:
  - {group: "*", resources: ["*/status"]}
  - {group: "", resources: [endpoints, pods/binding]}
  - {group: discovery.k8s.io, resources: [endpointslices]}
- level: Metadata
`
