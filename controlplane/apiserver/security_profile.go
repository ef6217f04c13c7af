package apiserver

import (
	"crypto/tls"
	"strings"

	"k8s.io/kubernetes/cmd/kube-apiserver/app/options"

	"github.com/tripod-cluster/tripod/api/security"
	"github.com/tripod-cluster/tripod/api/security/auditpolicy"
)

// applySecurity sets the options of the standard profile.
func applySecurity(o *options.ServerRunOptions, s security.Settings) {
	if s.Hardened() {
		o.Features.EnableProfiling = false // this also removes /debug/flags
		o.Authentication.ServiceAccounts.ExtendExpiration = false
	}
	if s.MinTLS() == tls.VersionTLS13 {
		o.SecureServing.MinTLSVersion = "VersionTLS13"
	}
	for _, id := range s.CipherSuites() {
		o.SecureServing.CipherSuites = append(o.SecureServing.CipherSuites, tls.CipherSuiteName(id))
	}
}

// cisAuditRules add reads of ConfigMaps, token reviews, and the content of changes to RBAC and to namespaces, whose
// labels select the Pod Security level.
const cisAuditRules = `- level: Metadata
  resources:
  - {group: "", resources: [configmaps, pods/log]}
  - {group: authentication.k8s.io, resources: [tokenreviews]}
- level: Request
  verbs: [create, update, patch]
  resources:
  - {group: "", resources: [namespaces]}
  - {group: rbac.authorization.k8s.io}
`

// auditPolicyFor returns a profile's built-in audit policy. The CIS rules follow the leading rules of the default, which
// omit the control plane's own reads.
func auditPolicyFor(s security.Settings) string {
	if s.Profile != security.CIS {
		return auditpolicy.Default
	}
	const firstLoggingRule = "- level: Metadata\n"
	return strings.Replace(auditpolicy.Default, firstLoggingRule, cisAuditRules+firstLoggingRule, 1)
}
