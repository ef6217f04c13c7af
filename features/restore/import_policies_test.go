package restore

import (
	"strings"
	"testing"
)

func TestExemptSystemNamespaces_ChangesOnlyWebhooksThatCanBlockTripod(t *testing.T) {
	const exemptsAll, clusterWide = "exempts kube-node-lease, kube-public, kube-system,", "such as Nodes"
	for _, c := range []struct{ name, rule, selector, want string }{
		{name: "Secrets", rule: `apiGroups: [""], resources: [secrets]`, want: exemptsAll},
		{name: "custom resources", rule: `apiGroups: [example.com], resources: ["*"]`},
		{name: "opt-in", rule: `apiGroups: [""], resources: [pods]`, selector: "matchLabels: {inject: a}"},
		{
			name: "an exception for kube-system", rule: `apiGroups: ["*"], resources: ["*"], scope: Namespaced`,
			selector: "matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}]",
			want:     "exempts kube-node-lease, kube-public,",
		},
		{name: "Nodes", rule: `apiGroups: [""], resources: [nodes/status]`, selector: "matchLabels: {inject: a}", want: clusterWide},
	} {
		saved := parseAsWritten(t, `{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingWebhookConfiguration, metadata: {name: a},
			webhooks: [{rules: [{`+c.rule+`}], namespaceSelector: {`+c.selector+`}}]}`)
		step := &Step{Ref: refOf(saved), Action: Create, saved: saved.DeepCopy()}
		new(importPlanner).exemptSystemNamespaces(step)
		exemptOwnWrites(step)
		exemptOwnWrites(step) // A cluster that was imported before has the condition already.
		if got := len(items(&object{Object: items(step.saved, "webhooks")[0]}, "matchConditions")); got > 1 {
			t.Errorf("%s: got %d match conditions, want at most one", c.name, got)
		}
		isChanged, wantChange := digest(step.saved) != digest(saved), c.want != ""
		if !strings.Contains(step.Warning, c.want) || (step.Warning == "") != (c.want == "") || isChanged != wantChange {
			t.Errorf("%s: got %v with the warning %q, want %q", c.name, step.saved.Object["webhooks"], step.Warning, c.want)
		}
	}
}
