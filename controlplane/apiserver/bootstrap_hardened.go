package apiserver

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/auth/admincredential"
	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

// maxRejectionTime is how long a hardened server retries while its bootstrap objects are rejected, for example by a
// webhook. It then logs the reason and starts over.
const maxRejectionTime = time.Minute

// reconcileHardenedWithRetries retries reconcileHardened until it succeeds or ctx ends. It retries timeouts and
// throttling without a limit, and returns lasting rejections with the next step.
func reconcileHardenedWithRetries(ctx context.Context, client kubernetes.Interface) error {
	var rejectedSince time.Time
	var warned bool
	for {
		err, pause := reconcileHardened(ctx, client), 500*time.Millisecond
		switch {
		case err == nil || ctx.Err() != nil:
			return nil
		case isSlowOrUnavailable(err):
			slog.Warn("requests for the built-in roles and bindings time out or are throttled; this peer stays unready and retries. Check the quorum, the peers' CPUs and the admission webhooks", "err", err)
			rejectedSince, pause = time.Time{}, 5*time.Second
		case rejectedSince.IsZero():
			rejectedSince = time.Now()
		case time.Since(rejectedSince) >= maxRejectionTime:
			return fmt.Errorf("write the bootstrap RBAC objects: %w; if an admission policy or webhook rejects them, exempt the user system:apiserver from it", err)
		case !warned && time.Since(rejectedSince) >= bootstrapGracePeriod:
			warned = true
			slog.Warn(rejectedBootstrapWarning, "err", err)
		}
		slog.Debug("bootstrap RBAC objects not written yet", "err", err)
		if !delay.Sleep(ctx, pause) {
			return nil
		}
	}
}

// isSlowOrUnavailable reports whether err is a timeout or throttling. The store answers with 503 if a read times out or
// if there is no leader. Webhooks that use up a write's deadline also cause a timeout.
func isSlowOrUnavailable(err error) bool {
	return apierrors.IsTimeout(err) || apierrors.IsServerTimeout(err) || apierrors.IsTooManyRequests(err) || apierrors.IsServiceUnavailable(err)
}

// reconcileHardened writes the objects of every cluster, and those that the administrator and the controllers need
// outside of system:masters. It stops at the first error.
func reconcileHardened(ctx context.Context, client kubernetes.Interface) error {
	if err := reconcileRBACUntilError(client, hardenedRBAC()); err != nil {
		return err
	}
	schemas, want := client.FlowcontrolV1().FlowSchemas(), exemptFlowSchema()
	_, err := schemas.Get(ctx, want.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) { // an operator's changes to an existing FlowSchema stay
		_, err = schemas.Create(ctx, want, metav1.CreateOptions{})
	}
	if err != nil && !apierrors.IsNotFound(err) { // NotFound means that runtimeConfig has disabled this API
		return fmt.Errorf("flow schema %s: %w", want.Name, err)
	}
	// This binding comes last, so that a failure above does not leave it in a cluster that is not hardened.
	admins := binding(admincredential.Group, "cluster-admin", admincredential.Group)
	return reconcileRBACUntilError(client, rbacObjects{clusterBindings: []rbacv1.ClusterRoleBinding{admins}})
}

func reconcileRBACUntilError(client kubernetes.Interface, objects rbacObjects) error {
	for err := range reconcileRBAC(client, objects) {
		if err != nil {
			return err
		}
	}
	return nil
}

func hardenedRBAC() rbacObjects {
	o := bootstrapRBAC()
	for _, role := range controllerauth.Roles() {
		// addRole adds a ClusterRole and returns its binding to the controller.
		addRole := func(name string, rules []rbacv1.PolicyRule) rbacv1.ClusterRoleBinding {
			o.roles = append(o.roles, rbacv1.ClusterRole{ObjectMeta: meta(name), Rules: rules})
			b := binding(name, name, "")
			b.Subjects = []rbacv1.Subject{{Kind: rbacv1.ServiceAccountKind, Namespace: metav1.NamespaceSystem, Name: role.ServiceAccount()}}
			return b
		}
		name := "tripod:controller:" + role.Controller
		if len(role.Cluster) > 0 {
			o.clusterBindings = append(o.clusterBindings, addRole(name, role.Cluster))
		}
		if len(role.KubeSystem) > 0 {
			o.kubeSystemBindings = append(o.kubeSystemBindings, rbacv1.RoleBinding(addRole(name+":kube-system", role.KubeSystem)))
		}
	}
	return o
}

// exemptFlowSchema exempts the controllers and the administrator from priority and fairness, like system:masters. An
// administrator must reach an overloaded server. Of the controllers' requests, it gets only watches and those for fencing:
// package fairness classifies the rest.
func exemptFlowSchema() *flowcontrolv1.FlowSchema {
	all := []string{"*"}
	rule := flowcontrolv1.PolicyRulesWithSubjects{
		ResourceRules:    []flowcontrolv1.ResourcePolicyRule{{Verbs: all, APIGroups: all, Resources: all, Namespaces: all, ClusterScope: true}},
		NonResourceRules: []flowcontrolv1.NonResourcePolicyRule{{Verbs: all, NonResourceURLs: all}},
	}
	for _, group := range []string{controllerauth.Group, admincredential.Group} {
		rule.Subjects = append(rule.Subjects, flowcontrolv1.Subject{Kind: flowcontrolv1.SubjectKindGroup, Group: &flowcontrolv1.GroupSubject{Name: group}})
	}
	object := meta("tripod-exempt")
	object.Annotations = nil // the annotation is for RBAC objects only
	return &flowcontrolv1.FlowSchema{ObjectMeta: object, Spec: flowcontrolv1.FlowSchemaSpec{
		PriorityLevelConfiguration: flowcontrolv1.PriorityLevelConfigurationReference{Name: flowcontrolv1.PriorityLevelConfigurationNameExempt},
		MatchingPrecedence:         50, // before upstream's schemas for these users, which start at 100
		Rules:                      []flowcontrolv1.PolicyRulesWithSubjects{rule},
	}}
}
