package kubectlplugin

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	authorizationv1 "k8s.io/api/authorization/v1"
	corev1 "k8s.io/api/core/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/features/audit/auditapi"
	"github.com/tripod-cluster/tripod/features/login/directory/slapdtest"
)

const (
	definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
	widgets     = `{"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"}, "spec": {
"group": "example.com", "scope": "Cluster", "names": {"plural": "widgets", "kind": "Widget"},
"versions": [{"name": "v1", "served": true, "storage": true, "subresources": {"status": {}}, "schema": {"openAPIV3Schema": {"type": "object"}}}]}}`
)

// logInAsAuditor returns when the role applies.
func (s site) logInAsAuditor(t *testing.T) string {
	_, err := s.admin.RbacV1().ClusterRoleBindings().Create(t.Context(), &rbacv1.ClusterRoleBinding{
		GenerateName: "auditors-", RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: auditapi.AuditorRole}, Subjects: []rbacv1.Subject{{Kind: "Group", Name: "ldap:auditors"}},
	}, metav1.CreateOptions{})
	must(t, err)
	file := s.logIn(t, "bob")
	await(t, "the role", func() error { _, err := run(t, file, "", "audit"); return err })
	return file
}

func (s site) testAuditorRole(t *testing.T) {
	file := s.logInAsAuditor(t)
	auditor := clientOf(t, file)
	must(t, s.admin.RESTClient().Post().AbsPath(definitions).Body([]byte(widgets)).Do(t.Context()).Error())
	listWidgets := func() error {
		return auditor.RESTClient().Get().AbsPath("/apis/example.com/v1/widgets").Do(t.Context()).Error()
	}
	await(t, "the auditor to see a new custom resource", listWidgets)

	// Every verb of every resource that the server offers is checked, so a new Kubernetes release cannot change the role unseen.
	_, lists, err := s.admin.Discovery().ServerGroupsAndResources()
	must(t, err)
	lists = append(lists, &metav1.APIResourceList{GroupVersion: "v1", APIResources: []metav1.APIResource{{Name: "nodes/log", Verbs: []string{"get"}}}})
	hidden := []string{"secrets", "pods/exec", "pods/attach", "pods/portforward", "pods/proxy", "services/proxy", "nodes/proxy", "nodes/log"}
	for _, list := range lists {
		version, err := schema.ParseGroupVersion(list.GroupVersion)
		must(t, err)
		for _, r := range list.APIResources {
			resource, subresource, _ := strings.Cut(r.Name, "/")
			for _, verb := range r.Verbs {
				review, err := auditor.AuthorizationV1().SelfSubjectAccessReviews().Create(t.Context(), &authorizationv1.SelfSubjectAccessReview{
					Spec: authorizationv1.SelfSubjectAccessReviewSpec{ResourceAttributes: &authorizationv1.ResourceAttributes{
						Verb: verb, Group: version.Group, Resource: resource, Subresource: subresource,
					}},
				}, metav1.CreateOptions{})
				must(t, err)
				want := slices.Contains([]string{"get", "list", "watch"}, verb) && !slices.Contains(hidden, r.Name) || strings.HasPrefix(resource, "selfsubject")
				if review.Status.Allowed != want {
					t.Errorf("%s %s in %s: got allowed: %t, want %t", verb, r.Name, version, review.Status.Allowed, want)
				}
			}
		}
	}
	if out, err := run(t, file, "", "why", "namespace", "default"); err != nil {
		t.Errorf("got %q, %v, want the views of the cluster viewer", out, err)
	}

	hide := []byte(`{"metadata": {"labels": {"tripod.dev/hide-from-auditor": "true"}}}`)
	must(t, s.admin.RESTClient().Patch(types.MergePatchType).AbsPath(definitions, "widgets.example.com").Body(hide).Do(t.Context()).Error())
	await(t, "the label to hide the custom resource", func() error {
		if err := listWidgets(); !apierrors.IsForbidden(err) {
			return fmt.Errorf("got %v, want a refusal", err)
		}
		return nil
	})
}

// testSearch reads what the default policy has written.
func (s site) testSearch(t *testing.T) {
	auditor, ann := s.logInAsAuditor(t), s.logIn(t, "alee")
	secrets := s.admin.CoreV1().Secrets("default")
	_, err := secrets.Create(t.Context(), &corev1.Secret{Name: "db"}, metav1.CreateOptions{})
	must(t, err)
	if _, err := clientOf(t, ann).CoreV1().Secrets("default").Get(t.Context(), "db", metav1.GetOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("got %v, want a refusal", err)
	}
	must(t, secrets.Delete(t.Context(), "db", metav1.DeleteOptions{DryRun: []string{metav1.DryRunAll}}))
	must(t, secrets.Delete(t.Context(), "db", metav1.DeleteOptions{}))
	if _, err := s.tryLogin(t, ann, "expired", slapdtest.Password); err == nil {
		t.Error("got a login for an expired account")
	}
	if _, err := run(t, ann, "", "audit"); err == nil || !strings.Contains(err.Error(), auditapi.AuditorRole) {
		t.Errorf("got %v without the role, want a refusal that names it", err)
	}
	for line, want := range map[string][]string{
		"secret/db -n default --since 1h":                                  {"admin create 201 false", "ldap:ann lee get 403 false", "admin delete 200 true", "admin delete 200 false"},
		"secrets db --user ADMIN --limit 1":                                {"admin delete 200 false"},
		"secret/db --until 1h":                                             nil,
		"--verb login --user expired":                                      {"ldap:expired login 403 false"},
		"--verb get --user ldap:bob --limit 1":                             {"ldap:bob get 200 false"},
		"clusterrolebindings -n shop --verb create --user admin --limit 1": {"admin create 201 false"},
	} {
		await(t, line, func() error {
			out, err := run(t, auditor, "", strings.Fields("audit -o json "+line)...)
			must(t, err)
			var result auditapi.Result
			must(t, json.NewDecoder(strings.NewReader(out)).Decode(&result))
			var got []string
			for _, r := range result.Requests {
				if r.Verb != "list" { // An earlier step has listed all Secrets.
					got = append(got, fmt.Sprint(r.User, " ", r.Verb, " ", r.Code, " ", r.DryRun))
				}
			}
			if !slices.Equal(got, want) {
				return fmt.Errorf("got %q, want %q", got, want)
			}
			return nil
		})
	}
	out, err := run(t, auditor, "", "audit", "--verb", "login")
	if t.Log(out); err != nil || !strings.Contains(out, "403 (login: expired account)") || !strings.Contains(out, "The log of a begins at") {
		t.Errorf("got %v, want the reason and the log's start", err)
	}
	if _, err := run(t, auditor, "", "audit", "secrts/db"); err == nil || !strings.Contains(err.Error(), "has no resource") {
		t.Errorf("got %v for a typo, want a refusal", err)
	}
	log, err := os.ReadFile(s.auditLog)
	if err != nil || strings.Contains(string(log), "horse") {
		t.Errorf("got %v or a password in the audit log, want neither", err)
	}
}
