package apiserver

import (
	"testing"

	auditinternal "k8s.io/apiserver/pkg/apis/audit"
	"k8s.io/apiserver/pkg/audit"
	"k8s.io/apiserver/pkg/audit/policy"
	genericapiserver "k8s.io/apiserver/pkg/server"
)

func TestSampleAuditLevels_PolicyThatOmitsKubeSystem(t *testing.T) {
	evaluator := policy.NewPolicyRuleEvaluator(&auditinternal.Policy{Rules: []auditinternal.PolicyRule{
		{Level: auditinternal.LevelNone, Namespaces: []string{"kube-system"}},
		{Level: auditinternal.LevelMetadata},
	}})
	s := &Server{generic: &genericapiserver.Config{AuditBackend: audit.Union(), AuditPolicyRuleEvaluator: evaluator}}
	levels := s.sampleAuditLevels()
	for request, want := range map[string]string{"get secrets in kube-system": "None", "get secrets in default": "Metadata", "create tokenreviews": "Metadata"} {
		if got := levels[request]; got != want {
			t.Errorf("%s: got %q, want %q", request, got, want)
		}
	}
}
