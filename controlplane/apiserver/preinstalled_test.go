package apiserver_test

import (
	"fmt"
	"net/http"
	"testing"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apiextensions-apiserver/pkg/apihelpers"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	apiextensions "k8s.io/apiextensions-apiserver/pkg/client/clientset/clientset"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

const preinstalledName = "widgets.preinstalled.example.com"

var preinstalledCRDs = map[string]apiserver.ReplacePolicy{
	preinstalledName: func(stored, _ metav1.Object) bool { return stored.GetLabels()["from"] == "controld" },
}

func TestPreinstalledCRD_IsReplacedByTheFirstCreate(t *testing.T) {
	c, ctx := start(t), testContext(t)
	admin := c.as(t, "admin", "system:masters")
	ext := apiextensions.NewForConfigOrDie(admin).ApiextensionsV1()
	crds := ext.CustomResourceDefinitions()
	from := func(source string) *apiextensionsv1.CustomResourceDefinition {
		return parsed[apiextensionsv1.CustomResourceDefinition](t, `
metadata: {name: `+preinstalledName+`, labels: {from: `+source+`}}
spec:
  group: preinstalled.example.com
  scope: Cluster
  names: {plural: widgets, kind: Widget}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]`)
	}
	original, err := crds.Create(ctx, from("controld"), metav1.CreateOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = crds.Delete(ctx, preinstalledName, metav1.DeleteOptions{}) }()
	wantStored := func(step, source string) {
		t.Helper()
		got, err := crds.Get(ctx, preinstalledName, metav1.GetOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if got.Labels["from"] != source || got.UID != original.UID {
			t.Fatalf("%s: got the CRD from %s with UID %s, want the one from %s with UID %s", step, got.Labels["from"], got.UID, source, original.UID)
		}
	}
	poll.UntilNoError(t, within, "the CRD is established", func() error {
		got, err := crds.Get(ctx, preinstalledName, metav1.GetOptions{})
		if err == nil && !apihelpers.IsCRDConditionTrue(got, apiextensionsv1.Established) {
			err = fmt.Errorf("got the conditions %v", got.Status.Conditions)
		}
		return err
	})

	rbac, meta := kubernetes.NewForConfigOrDie(admin).RbacV1(), metav1.ObjectMeta{Name: "crd-creator"}
	if _, err := rbac.ClusterRoles().Create(ctx, &rbacv1.ClusterRole{ObjectMeta: meta, Rules: []rbacv1.PolicyRule{
		{Verbs: []string{"create"}, APIGroups: []string{apiextensionsv1.GroupName}, Resources: []string{"customresourcedefinitions"}},
	}}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = rbac.ClusterRoles().Delete(ctx, meta.Name, metav1.DeleteOptions{}) }()
	if _, err := rbac.ClusterRoleBindings().Create(ctx, &rbacv1.ClusterRoleBinding{ObjectMeta: meta,
		RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: meta.Name}, Subjects: []rbacv1.Subject{{Kind: rbacv1.UserKind, Name: meta.Name}},
	}, metav1.CreateOptions{}); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = rbac.ClusterRoleBindings().Delete(ctx, meta.Name, metav1.DeleteOptions{}) }()
	creator := apiextensions.NewForConfigOrDie(c.as(t, meta.Name)).ApiextensionsV1().CustomResourceDefinitions()
	poll.UntilNoError(t, within, "a create without permission to update", func() error {
		if _, err := creator.Create(ctx, from("manifest"), metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
			return fmt.Errorf("got %v, want AlreadyExists", err)
		}
		return nil
	})
	wantStored("without permission to update", "controld")

	if _, err := crds.Create(ctx, from("manifest"), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}); err != nil {
		t.Errorf("dry run: got %v, want success", err)
	}
	wantStored("dry run", "controld")

	var status int
	err = ext.RESTClient().Post().Resource("customresourcedefinitions").Body(from("manifest")).Do(ctx).StatusCode(&status).Error()
	if err != nil || status != http.StatusCreated {
		t.Errorf("first create: got status %d and %v, want 201", status, err)
	}
	wantStored("first create", "manifest")

	if _, err := crds.Create(ctx, from("another"), metav1.CreateOptions{}); !apierrors.IsAlreadyExists(err) {
		t.Errorf("second create: got %v, want AlreadyExists", err)
	}
	wantStored("second create", "manifest")
}
