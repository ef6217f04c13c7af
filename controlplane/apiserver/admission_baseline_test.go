package apiserver_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	admissionregistrationv1 "k8s.io/api/admissionregistration/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/internal/kube/apiwarnings"
	"github.com/tripod-cluster/tripod/internal/records"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

var createInDryRun = metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}

const hostPathSpec = "{containers: [{name: c, image: x}], volumes: [{name: host, hostPath: {path: /}}]}"

func (c *cluster) enforceBaseline(t *testing.T) {
	s := records.Store{Local: c.store, Proposer: c.proposer}
	requireNoError(t, s.Write(t.Context(), map[string]any{podsecurity.BaselineKey: podsecurity.BaselineRecord{Format: 1}}))
	t.Cleanup(func() { requireNoError(t, s.Write(context.Background(), map[string]any{podsecurity.BaselineKey: nil})) })
}

// userWith returns the client of a user who has every verb on these core resources, in the whole cluster.
func (c *cluster) userWith(t *testing.T, name string, resources ...string) *kubernetes.Clientset {
	rbac, meta := c.admin(t).RbacV1(), metav1.ObjectMeta{Name: name}
	role := &rbacv1.ClusterRole{ObjectMeta: meta, Rules: []rbacv1.PolicyRule{{Verbs: []string{"*"}, APIGroups: []string{""}, Resources: resources}}}
	_, err := rbac.ClusterRoles().Create(t.Context(), role, metav1.CreateOptions{})
	requireNoError(t, err)
	binding := &rbacv1.ClusterRoleBinding{ObjectMeta: meta, RoleRef: rbacv1.RoleRef{Kind: "ClusterRole", Name: name}, Subjects: []rbacv1.Subject{{Kind: "User", Name: name}}}
	_, err = rbac.ClusterRoleBindings().Create(t.Context(), binding, metav1.CreateOptions{})
	requireNoError(t, err)
	user := client(t, c.as(t, name))
	poll.UntilNoError(t, within, "the binding is in effect", func() error {
		return user.CoreV1().RESTClient().Get().Resource(resources[0]).Do(t.Context()).Error()
	})
	return user
}

func TestBaseline_AppliesToUnlabelledNamespacesOnceRecorded(t *testing.T) {
	c := start(t)
	config := c.as(t, "admin", "system:masters")
	config.WarningHandlerWithContext = apiwarnings.Handler{}
	admin := client(t, config)
	room(t, admin, "level-default", nil)
	for _, level := range []string{"privileged", "baseline"} {
		room(t, admin, "level-"+level, map[string]string{podsecurity.EnforceLabel: level})
	}
	_, err := admin.CoreV1().ServiceAccounts("kube-system").Create(t.Context(), &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "driver"}}, metav1.CreateOptions{})
	requireNoError(t, err)
	check := func(when string, rejectedIn map[string]bool) {
		for namespace, rejected := range rejectedIn {
			p := parsed[corev1.Pod](t, "metadata: {name: p}\nspec: "+hostPathSpec)
			if namespace == "kube-system" {
				p.Spec.ServiceAccountName = "driver"
			}
			_, err := admin.CoreV1().Pods(namespace).Create(t.Context(), p, createInDryRun)
			if (err != nil) != rejected || rejected && (!apierrors.IsForbidden(err) || !strings.Contains(err.Error(), podsecurity.ExemptCommand(namespace))) {
				t.Errorf("%s, in %s: got %v, want a refusal with the command: %t", when, namespace, err, rejected)
			}
		}
	}
	check("before the record", map[string]bool{"level-default": false, "level-baseline": true, "level-privileged": false, "kube-system": false})
	c.enforceBaseline(t)
	check("with the record", map[string]bool{"level-default": true, "level-baseline": true, "level-privileged": false, "kube-system": false})
	_, err = admin.CoreV1().Pods("level-default").Create(t.Context(), pod("ordinary"), createInDryRun)
	requireNoError(t, err)

	for namespace, want := range map[string]bool{"level-default": true, "level-privileged": false, "kube-system": false} {
		var warnings []string
		set := parsed[appsv1.DaemonSet](t, "metadata: {name: d}\nspec: {selector: {matchLabels: {a: b}}, template: {metadata: {labels: {a: b}}, spec: "+hostPathSpec+"}}")
		_, err := admin.AppsV1().DaemonSets(namespace).Create(apiwarnings.Collect(t.Context(), &warnings), set, createInDryRun)
		requireNoError(t, err)
		if (len(warnings) > 0) != want || want && !strings.Contains(warnings[0], podsecurity.ExemptCommand(namespace)) {
			t.Errorf("a DaemonSet in %s: got the warnings %q, want one with the command: %t", namespace, warnings, want)
		}
	}
}

func TestBaseline_AdvisesTheFlagsOfKubectlDebug(t *testing.T) {
	c := start(t)
	c.enforceBaseline(t)
	admin := c.admin(t)
	room(t, admin, "debugged", nil)
	pods := admin.CoreV1().Pods("debugged")
	_, err := pods.Create(t.Context(), parsed[corev1.Pod](t, "metadata: {name: node-debugger-a-x7k2p}\nspec: "+hostPathSpec), createInDryRun)
	if !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "--namespace kube-system") || strings.Contains(err.Error(), podsecurity.ExemptCommand("debugged")) {
		t.Errorf("a node's debugger: got %v, want a refusal that advises kube-system and no exemption", err)
	}

	_, err = pods.Create(t.Context(), pod("web"), metav1.CreateOptions{})
	requireNoError(t, err)
	t.Cleanup(func() { requireNoError(t, pods.Delete(context.Background(), "web", metav1.DeleteOptions{})) })
	addDebugger := func(securityContext string) error {
		patch := `{"spec": {"ephemeralContainers": [{"name": "debugger", "image": "x", "securityContext": ` + securityContext + `}]}}`
		_, err := pods.Patch(t.Context(), "web", types.StrategicMergePatchType, []byte(patch), metav1.PatchOptions{}, "ephemeralcontainers")
		return err
	}
	if err := addDebugger(`{"capabilities": {"add": ["SYS_PTRACE"]}}`); !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "--profile=baseline") {
		t.Errorf("the default profile: got %v, want a refusal that advises another one", err)
	}
	requireNoError(t, addDebugger("{}"))
}

// The baseline level has refused a probe of another host since 1.34, so that pod shows the effect of an older version.
func TestProperty_Namespace_OnlyAnAdministratorWeakensPodSecurity(t *testing.T) {
	c := start(t)
	c.enforceBaseline(t)
	admin, owner := c.admin(t), c.userWith(t, "namespace-owner", "namespaces", "namespaces/status", "namespaces/finalize")
	prober := parsed[corev1.Pod](t, "metadata: {name: p}\nspec: {containers: [{name: c, image: x, livenessProbe: {tcpSocket: {host: 192.0.2.9, port: 22}}}]}")
	drawLabels := func(rt *rapid.T) (labels map[string]string, isWeak bool) {
		labels = map[string]string{}
		level := rapid.SampledFrom([]string{"", "privileged", "baseline", "restricted"}).Draw(rt, "level")
		version := rapid.SampledFrom([]string{"", "latest", "v1.37", "v1.20"}).Draw(rt, "version")
		for key, value := range map[string]string{podsecurity.EnforceLabel: level, podsecurity.EnforceLabel + "-version": version} {
			if value != "" {
				labels[key] = value
			}
		}
		return labels, level == "privileged" || version == "v1.20"
	}
	count := 0
	property.Check(t, 60, func(rt *rapid.T) {
		count++
		labels, isWeak := drawLabels(rt)
		namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint("owned-", count)}}
		write := func(user *kubernetes.Clientset) (err error) {
			_, err = user.CoreV1().Namespaces().Create(t.Context(), namespace, metav1.CreateOptions{})
			return err
		}
		if route := rapid.SampledFrom([]string{"create", "", "status", "finalize"}).Draw(rt, "route"); route != "create" {
			requireNoError(t, write(owner))
			write = func(user *kubernetes.Clientset) error {
				request := user.CoreV1().RESTClient().Put().Resource("namespaces").Name(namespace.Name)
				if route != "" {
					request = request.SubResource(route)
				}
				return request.Body(namespace).Do(t.Context()).Error()
			}
		}
		namespace.Labels, namespace.Status.Phase = labels, corev1.NamespaceActive
		err := write(owner)
		if (err != nil) != isWeak || isWeak && !strings.Contains(err.Error(), "only a cluster administrator") {
			rt.Fatalf("the owner sets %v: got %v, want a refusal: %t", labels, err, isWeak)
		}
		if !isWeak {
			prober.Spec.ServiceAccountName = "default"
			_, err := admin.CoreV1().ServiceAccounts(namespace.Name).Create(t.Context(), &corev1.ServiceAccount{ObjectMeta: metav1.ObjectMeta{Name: "default"}}, metav1.CreateOptions{})
			requireNoError(t, err)
			if _, err := admin.CoreV1().Pods(namespace.Name).Create(t.Context(), prober, createInDryRun); err == nil || !strings.Contains(err.Error(), "violates PodSecurity") {
				rt.Fatalf("with %v: got %v, want the pod to be rejected", labels, err)
			}
			return
		}
		if err := write(admin); err != nil {
			rt.Fatalf("an administrator sets %v: %v", labels, err)
		}
		if _, err := owner.CoreV1().Namespaces().Patch(t.Context(), namespace.Name, types.MergePatchType, []byte(`{"metadata": {"labels": {"team": "a"}}}`), metav1.PatchOptions{}); err != nil {
			rt.Fatalf("the owner adds another label to %v: %v", labels, err)
		}
	})
}

func TestService_OnlyAnAdministratorAddsExternalAddressesOrPorts(t *testing.T) {
	c := start(t)
	admin := c.admin(t)
	room(t, admin, "external", nil)
	services := c.userWith(t, "service-author", "services").CoreV1().Services("external")
	service := parsed[corev1.Service](t, "metadata: {name: web}\nspec: {externalIPs: [192.0.2.7, 192.0.2.8], ports: [{port: 80}]}")
	if _, err := services.Create(t.Context(), service, metav1.CreateOptions{}); !apierrors.IsForbidden(err) || !strings.Contains(err.Error(), "type LoadBalancer") {
		t.Errorf("got %v, want a refusal that names the alternative", err)
	}
	_, err := admin.CoreV1().Services("external").Create(t.Context(), service, metav1.CreateOptions{})
	requireNoError(t, err)
	for spec, allowed := range map[string]bool{
		`{"selector": {"app": "next"}}`:                   true,
		`{"ports": [{"port": 80, "targetPort": 8080}]}`:   true,
		`{"externalIPs": ["192.0.2.8"]}`:                  true,
		`{"externalIPs": null, "ports": [{"port": 443}]}`: true,
		`{"externalIPs": ["192.0.2.7", "192.0.2.1"]}`:     false,
		`{"ports": [{"port": 6443}]}`:                     false,
		`{"ports": [{"port": 80, "protocol": "UDP"}]}`:    false,
	} {
		_, err := services.Patch(t.Context(), "web", types.MergePatchType, []byte(`{"spec": `+spec+`}`), metav1.PatchOptions{DryRun: []string{metav1.DryRunAll}})
		if (err == nil) != allowed || !allowed && !apierrors.IsForbidden(err) {
			t.Errorf("%s: got %v, want allowed: %t", spec, err, allowed)
		}
	}
}

func TestExampleIngressPolicy_LimitsAnIngressWithTLSToPort443(t *testing.T) {
	const entryPoints = "traefik.ingress.kubernetes.io/router.entrypoints"
	admin := start(t).admin(t)
	text, err := os.ReadFile("../../examples/ingress/tls-only.yaml")
	requireNoError(t, err)
	policy, binding, _ := strings.Cut(string(text), "\n---\n")
	registrations := admin.AdmissionregistrationV1()
	_, err = registrations.MutatingAdmissionPolicies().Create(t.Context(), parsed[admissionregistrationv1.MutatingAdmissionPolicy](t, policy), metav1.CreateOptions{})
	requireNoError(t, err)
	_, err = registrations.MutatingAdmissionPolicyBindings().Create(t.Context(), parsed[admissionregistrationv1.MutatingAdmissionPolicyBinding](t, binding), metav1.CreateOptions{})
	requireNoError(t, err)
	poll.UntilNoError(t, within, "the policy is in effect", func() error {
		for _, tc := range []struct{ annotations, spec, want string }{
			{"", "tls: [{secretName: s}]", "websecure"},
			{"team: a", "tls: [{secretName: s}], ingressClassName: traefik", "websecure"},
			{entryPoints + ": ''", "tls: [{secretName: s}]", "websecure"},
			{entryPoints + ": 'web,websecure'", "tls: [{secretName: s}]", "web,websecure"},
			{"", "tls: [{secretName: s}], ingressClassName: nginx", ""},
			{"kubernetes.io/ingress.class: nginx", "tls: [{secretName: s}]", ""},
			{"", "ingressClassName: traefik", ""},
		} {
			ingress := parsed[networkingv1.Ingress](t, "metadata: {name: i, annotations: {"+tc.annotations+"}}\nspec: {defaultBackend: {service: {name: s, port: {number: 80}}}, "+tc.spec+"}")
			got, err := admin.NetworkingV1().Ingresses("default").Create(t.Context(), ingress, createInDryRun)
			if err != nil || got.Annotations[entryPoints] != tc.want {
				return fmt.Errorf("%+v: got the annotations %v, %v", tc, got.Annotations, err)
			}
		}
		return nil
	})
}
