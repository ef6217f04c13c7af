package whatif

import (
	"testing"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/features/whatif/report"
)

func TestAnalyze_PodSecurityRejectsTheReplacement(t *testing.T) {
	for _, c := range []struct {
		label, defaultLevel, exempt string
		rejected                    bool
	}{
		{"", "", "", false}, {"restricted", "", "", true}, {"", "restricted", "", true}, {"baseline", "restricted", "", false}, {"restricted", "", "default", false},
	} {
		var config podsecurity.Config
		config.PodSecurity.Defaults.Enforce, config.PodSecurity.Exemptions.Namespaces = c.defaultLevel, []string{c.exempt}
		namespace := &v1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "default", Labels: map[string]string{"pod-security.kubernetes.io/enforce": c.label}}}
		checker := podsecurity.NewChecker(config.PodSecurity, []*v1.Namespace{namespace})
		f := newFixture()
		f.add("Deployment", "web", "1", "a")
		cluster := f.cluster()
		cluster.Simulation.SetPodSecurity(checker.Rejection)
		for _, scenario := range []report.Scenario{report.Failure, report.Drain} {
			if got := outcomes(analyze(t, NewAnalyzer(cluster), "a", scenario)); (got == "PodSecurity") != c.rejected {
				t.Errorf("%+v, %s: got %s, want rejected: %t", c, scenario, got, c.rejected)
			}
		}
	}
}
