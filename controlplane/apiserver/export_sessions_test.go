package apiserver

import (
	"k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit/policy"

	"github.com/tripod-cluster/tripod/controlplane/apiserver/internal/directwrite"
)

// DirectWriterWithAuditRule returns a writer for a server whose audit policy has only the given rule.
func (s *Server) DirectWriterWithAuditRule(rule audit.PolicyRule) (*directwrite.Writer, error) {
	config := *s.generic
	config.AuditPolicyRuleEvaluator = policy.NewPolicyRuleEvaluator(&audit.Policy{Rules: []audit.PolicyRule{rule}})
	return directwrite.New(&config, sharedStorage{&s.resources}, s.options.EventTTL)
}
