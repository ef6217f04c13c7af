package peer_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/features/restore"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
)

func TestImport_PolicyOnNodesDoesNotKeepANodeFromRegistering(t *testing.T) {
	c := sharedCluster(t)
	const from, to = "governed", "arrived"
	const policyKind, bindingKind = "ValidatingAdmissionPolicy", "ValidatingAdmissionPolicyBinding"
	const group = "admissionregistration.k8s.io"
	c.createForTest(t, "", "{apiVersion: v1, kind: Namespace, metadata: {name: "+from+"}}")
	must(t, c.create(t, parse(t, from, laterConfigMap))) // An empty namespace brings no policy along.
	c.createForTest(t, "", fmt.Sprintf(`{apiVersion: %s/v1, kind: %s, metadata: {name: %s}, spec: {
		validations: [{expression: "request.name != '%[3]s'"}],
		matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [nodes, configmaps]}]}}}`,
		group, policyKind, from))
	c.createForTest(t, "", fmt.Sprintf(`{apiVersion: %s/v1, kind: %s, metadata: {name: %s},
		spec: {policyName: %[3]s, validationActions: [Deny]}}`, group, bindingKind, from))
	t.Cleanup(func() {
		for _, kind := range []string{bindingKind + "." + group, policyKind + "." + group, "Namespace"} {
			c.delete(t, "", ref{Kind: kind, Name: to}, background)
		}
	})
	old, err := restore.ConnectReadOnly(c.renamed(t, from, to))
	must(t, err)
	api, err := restore.Connect(c.config)
	must(t, err)
	api.Admission = restorepeer.Admission{}
	plan, err := api.PlanImport(t.Context(), old, restore.ImportOptions{Namespaces: []string{to}})
	must(t, err)
	must(t, api.Import(t.Context(), plan, func(*restore.Step, bool) {}))
	start, err := api.PlanStart(t.Context(), restore.StartOptions{Namespaces: []string{to}, SkipFinalImport: true})
	must(t, err)
	must(t, api.Start(t.Context(), start, func(*restore.Step, bool) {}))

	register := func(as *cluster) error {
		node := parse(t, "", "{apiVersion: v1, kind: Node, metadata: {name: "+to+"}, status: {nodeInfo: {}}}")
		_, err := as.resource(t, "Node", "").Create(t.Context(), node, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
		return err
	}
	await(t, "the copy rejects the administrator's Node", func() error {
		if err := register(c); err == nil || !strings.Contains(err.Error(), policyKind) {
			return errors.Join(errors.New("the policy did not reject it"), err)
		}
		return nil
	})
	node := *c
	node.config = rest.CopyConfig(c.config)
	node.config.Impersonate = rest.ImpersonationConfig{UserName: "system:node:" + to, Groups: []string{"system:nodes"}}
	node.client, err = dynamic.NewForConfig(node.config)
	must(t, err)
	if err := register(&node); err != nil {
		t.Errorf("got %v for the node's own registration, want it admitted", err)
	}
}
