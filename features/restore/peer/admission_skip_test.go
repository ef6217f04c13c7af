package peer_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"

	"github.com/tripod-cluster/tripod/internal/kube/admissionskip"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// as returns the cluster with the client of a user who has no groups, and who may impersonate another.
func (c *cluster) as(t *testing.T, user, impersonated string) *cluster {
	ca, err := pki.Dir(filepath.Join(c.stateDir, "pki")).Authority()
	must(t, err)
	other := *c
	other.config = rest.CopyConfig(c.config)
	other.config.CertData, other.config.KeyData, err = ca.Issue(pki.Leaf{CommonName: user, Client: true}, time.Now())
	must(t, err)
	other.config.Impersonate.UserName = impersonated
	other.config.Wrap(admissionskip.WrapTransport)
	other.client, err = dynamic.NewForConfig(other.config)
	must(t, err)
	return &other
}

// grant binds a ClusterRole in a namespace, or in the whole cluster if that is empty.
func (c *cluster) grant(t *testing.T, namespace, role, subjects string) {
	kind := "RoleBinding"
	if namespace == "" {
		kind = "ClusterRoleBinding"
	}
	c.createForTest(t, namespace, fmt.Sprintf(`{apiVersion: rbac.authorization.k8s.io/v1, kind: %s, metadata: {name: test-%s},
		roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: %[2]s}, subjects: [%s]}`, kind, role, subjects))
}

func TestSkipAdmission_IsOnlyForClusterAdministrators(t *testing.T) {
	c := sharedCluster(t)
	name := c.newNamespaceName()
	c.createForTest(t, "", fmt.Sprintf("{apiVersion: v1, kind: Namespace, metadata: {name: %s, labels: {%s: baseline}}}", name, enforceLabel))
	c.settle(t, name)
	account := "system:serviceaccount:" + name + ":default"
	c.grant(t, "", "cluster-admin", "{kind: User, name: operator}, {kind: ServiceAccount, name: default, namespace: "+name+"}")
	c.grant(t, "", "edit", "{kind: User, name: editor}")
	c.grant(t, name, "cluster-admin", "{kind: User, name: owner}")
	const refusal = "only a cluster administrator"
	for i, test := range []struct {
		name, user, impersonated, account string
		skip                              admissionskip.Plugin
		wantError                         string
	}{
		{name: "the role edit in all namespaces", user: "editor", skip: admissionskip.PodSecurity, wantError: refusal},
		{name: "cluster-admin in the namespace", user: "owner", skip: admissionskip.PodSecurity, wantError: refusal},
		{name: "an impersonated ServiceAccount", user: "editor", impersonated: account, skip: admissionskip.PodSecurity, wantError: refusal},
		{name: "an administrator who acts as a tenant", user: "operator", impersonated: "editor", skip: admissionskip.PodSecurity, wantError: refusal},
		{name: "another plugin than the one that rejects", user: "operator", skip: admissionskip.LimitRanger, wantError: "violates PodSecurity"},
		{name: "a plugin that cannot be skipped", user: "operator", skip: "ValidatingAdmissionPolicy", wantError: "use one of"},
		{name: "ServiceAccount without a dry run", user: "operator", account: "missing", skip: admissionskip.ServiceAccount, wantError: "looking up service account"},
		{name: "an administrator", user: "operator", skip: admissionskip.PodSecurity},
	} {
		pods := c.as(t, test.user, test.impersonated).resource(t, "Pod", name)
		await(t, test.user+" has the role", func() error {
			_, err := pods.List(t.Context(), metav1.ListOptions{})
			return err
		})
		pod := parse(t, name, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: p%d},
			spec: {hostPID: true, serviceAccountName: "%s", containers: [{name: c, image: web}]}}`, i, test.account))
		_, err := pods.Create(admissionskip.With(t.Context(), test.skip), pod, metav1.CreateOptions{})
		if (err != nil) != (test.wantError != "") || err != nil && !strings.Contains(err.Error(), test.wantError) {
			t.Errorf("%s: got %v, want the error %q", test.name, err, test.wantError)
		}
		if test.wantError == refusal && !apierrors.IsForbidden(err) {
			t.Errorf("%s: got %#v, want the reason Forbidden", test.name, err)
		}
	}
	await(t, "the audit log has the skipped plugin", func() error {
		log, err := os.ReadFile(filepath.Join(c.stateDir, "audit.log"))
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, `"username":"operator"`) && strings.Contains(line, `"tripod.dev/skip-admission":"PodSecurity"`) {
				return nil
			}
		}
		return errors.New("it has no such event")
	})
}
