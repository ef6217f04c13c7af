package application

import (
	"strings"
	"testing"
)

func TestMake_DeclaresOrReportsPrivileges(t *testing.T) {
	const label = "pod-security.kubernetes.io/enforce: "
	agent := manifest("Pod", "agent", "spec: {hostPID: true, containers: [{name: c, image: agent}]}")
	ownNamespace := func(level string) string { return manifest("Namespace", "logs, labels: {"+label+level+"}", "") }
	for name, tc := range map[string]struct {
		source, namespace             string
		flag, wantExempt, wantsNotice bool
		wantError                     string
	}{
		"declared by the flag":     {source: agent, namespace: "logs", flag: true, wantExempt: true},
		"declared by the source":   {source: ownNamespace("privileged") + agent, namespace: "logs", wantExempt: true},
		"not declared":             {source: agent, namespace: "logs", wantsNotice: true},
		"in the default namespace": {source: agent, wantsNotice: true},
		"in kube-system":           {source: agent, namespace: "kube-system"},
		"not needed":               {source: pod("web"), namespace: "logs"},
		"without a namespace":      {source: agent, flag: true, wantError: "--privileged needs --namespace"},
		"against the source":       {source: ownNamespace("restricted") + agent, namespace: "logs", flag: true, wantError: "omit --privileged"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, source := range []string{writeSource(t, map[string]string{"all.yaml": tc.source}), chartWithTemplate(t, tc.source)} {
				m, err := tryBuildPackage(t, Recipe{Source: source, Namespace: tc.namespace, Privileged: tc.flag, WithoutImages: true})
				if tc.wantError != "" || err != nil {
					if tc.wantError == "" || err == nil || !strings.Contains(err.Error(), tc.wantError) {
						t.Fatalf("got %v, want the error %q", err, tc.wantError)
					}
					continue
				}
				if got := strings.Contains(m.manifests(t), label+"privileged"); got != tc.wantExempt {
					t.Errorf("got the manifests %q, want an exempt namespace: %t", m.manifests(t), tc.wantExempt)
				}
				if got := strings.Contains(m.notices, "add --privileged"); got != tc.wantsNotice {
					t.Errorf("got the notices %q, want one about Pod Security: %t", m.notices, tc.wantsNotice)
				}
			}
		})
	}
}
