package apiserver

import (
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/component-helpers/auth/rbac/reconciliation"
	"k8s.io/metrics/pkg/apis/metrics"

	genericapiserver "k8s.io/apiserver/pkg/server"

	"github.com/tripod-cluster/tripod/api/pool"
	"github.com/tripod-cluster/tripod/api/sitebackup"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/pki"
)

// bootstrapHook is the name of the post-start hook; readyz waits for it.
const bootstrapHook = "tripod-bootstrap-rbac"

// passwordsRole reads the passwords of BGPPeers. Nodes have it in kube-system alone.
const passwordsRole = "tripod:node-bgp-passwords"

// bootstrapRoles lets a joining peer ask for the cluster's authorities, and every user
// for whom to trust; who may view pods, see what they use. What a joining node needs, upstream has roles for.
func bootstrapRoles() []rbacv1.ClusterRole {
	// Not by the name of metrics-server's role, which Helm would not install over this one.
	usage := meta("tripod:usage-reader")
	for _, role := range []string{"view", "edit", "admin"} {
		usage.Labels[rbacv1.GroupName+"/aggregate-to-"+role] = "true"
	}
	return []rbacv1.ClusterRole{{
		ObjectMeta: usage,
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get", "list"}, APIGroups: []string{metrics.GroupName}, Resources: []string{"nodes", "pods"}}},
	}, {
		ObjectMeta: meta("tripod:peer-bootstrapper"),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"post"}, NonResourceURLs: []string{PathJoin}}},
	}, {
		ObjectMeta: meta("tripod:authorities-reader"),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get"}, NonResourceURLs: []string{pki.TrustPath}}},
	}, {
		ObjectMeta: meta("tripod:kubelet-client-extra"), // the routes of a node that system:kubelet-api-admin lacks
		Rules: []rbacv1.PolicyRule{{Verbs: []string{"create"}, APIGroups: []string{""}, Resources: []string{"nodes/checkpoint"}},
			{Verbs: []string{"get"}, APIGroups: []string{""}, Resources: []string{"nodes/supply"}}},
	}, {
		ObjectMeta: partOfAuditor("tripod:cluster-viewer"), // for `kubectl tripod`; nobody has it by default
		Rules: []rbacv1.PolicyRule{{Verbs: []string{"get"}, NonResourceURLs: []string{
			"/tripod/v1/inspect/status", "/tripod/v1/inspect/why", "/tripod/v1/inspect/whatif",
			"/tripod/v1/inspect/whatif-warnings", "/tripod/v1/inspect/report",
		}}},
	}, {
		ObjectMeta: meta("tripod:pod-logs"), // The handler requires the right to get pods/log.
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get"}, NonResourceURLs: []string{"/tripod/v1/pod-logs"}}},
	}, {
		ObjectMeta: meta("tripod:namespaced-why"), // The handler requires the right to get the object.
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get"}, NonResourceURLs: []string{"/tripod/v1/namespaced-why"}}},
	}, {
		ObjectMeta: meta("tripod:host-setup"),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get"}, NonResourceURLs: []string{PathSetup}}},
	}, {
		ObjectMeta: meta("tripod:node-supply"),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get"}, APIGroups: []string{""}, Resources: []string{"nodes/supply"}}},
	}, {
		ObjectMeta: meta("tripod:image-puller"),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get", "head"}, NonResourceURLs: []string{PathRegistry + "*"}}},
	}, {
		ObjectMeta: meta("tripod:image-pusher"),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"get", "head", "post", "put", "patch", "delete"}, NonResourceURLs: []string{PathRegistry + "*"}}},
	}, {
		ObjectMeta: meta("tripod:node-bgp"),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"list", "watch"}, APIGroups: []string{pool.Group}, Resources: []string{"bgppeers", "addresspools"}}},
	}, {
		ObjectMeta: meta(passwordsRole),
		Rules:      []rbacv1.PolicyRule{{Verbs: []string{"list", "watch"}, APIGroups: []string{""}, Resources: []string{"secrets"}, ResourceNames: []string{pool.Passwords}}},
	}}
}

// bootstrapBindings: a bootstrap token may ask for a node's certificate and
// have it approved, a node may renew its own, and a
// node's dataplane reads Services, EndpointSlices and the other nodes.
func bootstrapBindings() []rbacv1.ClusterRoleBinding {
	const csr = "system:certificates.k8s.io:certificatesigningrequests:"
	return []rbacv1.ClusterRoleBinding{
		binding("tripod:peer-bootstrapper", "tripod:peer-bootstrapper", GroupPeerBootstrappers),
		binding("tripod:authorities-reader", "tripod:authorities-reader", "system:authenticated"),
		binding("tripod:pod-logs", "tripod:pod-logs", "system:authenticated"),
		binding("tripod:namespaced-why", "tripod:namespaced-why", "system:authenticated"),
		binding("tripod:node-bootstrapper", "system:node-bootstrapper", "system:bootstrappers"),
		binding("tripod:node-autoapprove-bootstrap", csr+"nodeclient", "system:bootstrappers"),
		binding("tripod:node-autoapprove-renewal", csr+"selfnodeclient", "system:nodes"),
		binding("tripod:host-setup", "tripod:host-setup", "system:bootstrappers"),
		binding("tripod:node-images", "tripod:image-puller", "system:nodes"),
		binding("tripod:node-bgp", "tripod:node-bgp", "system:nodes"),
		binding("tripod:node-dataplane", "system:node-proxier", "system:nodes"),
		// These bindings exist before hardening, so that they are in effect when the certificate leaves system:masters.
		userBinding("tripod:kubelet-client", "system:kubelet-api-admin", "kube-apiserver-kubelet-client"),
		userBinding("tripod:kubelet-client-extra", "tripod:kubelet-client-extra", "kube-apiserver-kubelet-client"),
	}
}

func meta(name string) metav1.ObjectMeta {
	return metav1.ObjectMeta{
		Name:        name,
		Labels:      map[string]string{"app.kubernetes.io/managed-by": "tripod"},
		Annotations: map[string]string{rbacv1.AutoUpdateAnnotationKey: "true"},
	}
}

func binding(name, role, group string) rbacv1.ClusterRoleBinding {
	return rbacv1.ClusterRoleBinding{
		ObjectMeta: meta(name),
		RoleRef:    rbacv1.RoleRef{APIGroup: rbacv1.GroupName, Kind: "ClusterRole", Name: role},
		Subjects:   []rbacv1.Subject{{APIGroup: rbacv1.GroupName, Kind: rbacv1.GroupKind, Name: group}},
	}
}

func userBinding(name, role, user string) rbacv1.ClusterRoleBinding {
	b := binding(name, role, user)
	b.Subjects[0].Kind = rbacv1.UserKind
	return b
}

// ensureBootstrap is the post-start hook: it repeats until the objects are as
// above, or an operator has taken one over (its autoupdate annotation says
// false). Extra rules and subjects that were added by hand stay. Only a hardened
// server stays unready if it cannot write them.
func ensureBootstrap(hook genericapiserver.PostStartHookContext, hardened bool) error {
	client, err := kubernetes.NewForConfig(hook.LoopbackClientConfig)
	if err != nil {
		return fmt.Errorf("client of the bootstrap RBAC objects: %w", err)
	}
	if !hardened {
		reconcileBootstrapBestEffort(hook, client)
		return nil
	}
	return reconcileHardenedWithRetries(hook, client)
}

func bootstrapRBAC() rbacObjects {
	passwords := rbacv1.RoleBinding(binding(passwordsRole, passwordsRole, "system:nodes"))
	objects := rbacObjects{slices.Concat(bootstrapRoles(), auditorRoles()), bootstrapBindings(), []rbacv1.RoleBinding{passwords}}
	for _, route := range hostapi.Table(hostapi.PeerAPI) {
		if route.NodeRole != "" {
			objects.grantToNodes(route)
		}
	}
	return objects
}

// rbacObjects is a set of roles and their bindings.
type rbacObjects struct {
	roles              []rbacv1.ClusterRole
	clusterBindings    []rbacv1.ClusterRoleBinding
	kubeSystemBindings []rbacv1.RoleBinding
}

// grantToNodes adds a route to its role, and binds that role to the nodes.
func (o *rbacObjects) grantToNodes(route hostapi.Spec) {
	name, path, verbs := route.NodeRole, route.Path, []string{strings.ToLower(cmp.Or(route.Method, http.MethodGet))}
	if path == sitebackup.GatewayPath { // The gateway authorizes each request by the node's running jobs.
		path, verbs = path+"*", []string{"get", "head", "post", "delete"}
	}
	i := slices.IndexFunc(o.roles, func(r rbacv1.ClusterRole) bool { return r.Name == name })
	if i < 0 {
		i = len(o.roles)
		o.roles = append(o.roles, rbacv1.ClusterRole{ObjectMeta: meta(name)})
	}
	o.roles[i].Rules = append(o.roles[i].Rules, rbacv1.PolicyRule{Verbs: verbs, NonResourceURLs: []string{path}})
	if !slices.ContainsFunc(o.clusterBindings, func(b rbacv1.ClusterRoleBinding) bool { return b.Name == name }) {
		o.clusterBindings = append(o.clusterBindings, binding(name, name, "system:nodes"))
	}
}

// reconcileRBAC returns an iterator that writes the objects, and yields the result of each write.
func reconcileRBAC(client kubernetes.Interface, objects rbacObjects) iter.Seq[error] {
	return func(yield func(error) bool) {
		report := func(kind, name string, err error) bool {
			if err != nil {
				err = fmt.Errorf("%s %s: %w", kind, name, err)
			}
			return yield(err)
		}
		for _, r := range objects.roles {
			o := reconciliation.ReconcileRoleOptions{
				Role:    reconciliation.ClusterRoleRuleOwner{ClusterRole: &r},
				Client:  reconciliation.ClusterRoleModifier{Client: client.RbacV1().ClusterRoles()},
				Confirm: true,
			}
			if _, err := o.Run(); !report("cluster role", r.Name, err) {
				return
			}
		}
		for _, b := range objects.clusterBindings {
			o := reconciliation.ReconcileRoleBindingOptions{
				RoleBinding: reconciliation.ClusterRoleBindingAdapter{ClusterRoleBinding: &b},
				Client:      reconciliation.ClusterRoleBindingClientAdapter{Client: client.RbacV1().ClusterRoleBindings()},
				Confirm:     true,
			}
			if _, err := o.Run(); !report("cluster role binding", b.Name, err) {
				return
			}
		}
		for _, b := range objects.kubeSystemBindings {
			b.Namespace = metav1.NamespaceSystem
			o := reconciliation.ReconcileRoleBindingOptions{
				RoleBinding: reconciliation.RoleBindingAdapter{RoleBinding: &b},
				Client:      reconciliation.RoleBindingClientAdapter{Client: client.RbacV1(), NamespaceClient: client.CoreV1().Namespaces()},
				Confirm:     true,
			}
			if _, err := o.Run(); !report("role binding", b.Name, err) {
				return
			}
		}
	}
}
