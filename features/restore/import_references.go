package restore

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/tripod-cluster/tripod/api/pool"
)

// objectKey locates an object in a cluster. The namespace of a cluster-scoped object is empty.
type objectKey struct {
	namespace string
	Ref
}

func keyOf(o *object) objectKey { return objectKey{o.GetNamespace(), refOf(o)} }

// String returns the arguments with which kubectl gets the object.
func (k objectKey) String() string {
	if k.namespace == "" {
		return k.Ref.String()
	}
	return k.Ref.String() + " -n " + k.namespace
}

// These tables map the fields that name another object to its kind. Custom resources use the same field names.
var (
	// clusterNameFields hold the name of a cluster-scoped object.
	clusterNameFields = map[string]string{
		"priorityClassName":           kindPriorityClass,
		"runtimeClassName":            kindRuntimeClass,
		"deviceClassName":             kindDeviceClass,
		"volumeAttributesClassName":   kindAttributesClass,
		"driver":                      kindDriver,
		"provisioner":                 kindDriver,
		"ingressClassName":            kindIngressClass,
		"kubernetes.io/ingress.class": kindIngressClass,
	}
	// localNameFields hold the name of an object in the same namespace.
	localNameFields = map[string]string{
		"serviceAccountName":         kindAccount,
		corev1.ServiceAccountNameKey: kindAccount,
		"secretName":                 kindSecret,
		"claimName":                  kindClaim,
		"serviceName":                kindService,
		"resourceClaimName":          kindResourceClaim,
		"resourceClaimTemplateName":  "ResourceClaimTemplate.resource.k8s.io",
		"podGroupName":               kindPodGroup,
	}
	// selectorFields hold a name and an optional namespace. So does every field whose name ends in SecretRef.
	selectorFields = map[string]string{
		"configMap": kindConfigMap, "configMapRef": kindConfigMap, "configMapKeyRef": kindConfigMap,
		"secret": kindSecret, "secretRef": kindSecret, "secretKeyRef": kindSecret, "imagePullSecrets": kindSecret,
		"service": kindService,
	}
	// typedFields also hold the kind.
	typedFields = []string{"scaleTargetRef", "parameters", "parametersRef", "resource"}
)

// walkFields calls visit for every field of a JSON value. It passes the items of a list one by one, with the list's key.
func walkFields(key string, value any, visit func(key string, value any)) {
	if list, isList := value.([]any); isList {
		for _, item := range list {
			walkFields(key, item, visit)
		}
		return
	}
	visit(key, value)
	fields, _ := value.(map[string]any)
	for key, item := range fields {
		walkFields(key, item, visit)
	}
}

// walkStrings calls visit for every string in a JSON value.
func walkStrings(value any, visit func(key, value string)) {
	walkFields("", value, func(key string, value any) {
		if s, isString := value.(string); isString {
			visit(key, s)
		}
	})
}

// references returns the objects that an object names, in order. They need not exist.
func (old oldCluster) references(o *object) []objectKey {
	var found []objectKey
	add := func(namespace, kind, name string) {
		if kind != "" && name != "" {
			found = append(found, objectKey{namespace, Ref{kind, name}})
		}
	}
	visit := func(key string, value any) {
		switch value := value.(type) {
		case string:
			add("", clusterNameFields[key], value)
			add(o.GetNamespace(), localNameFields[key], value)
		case map[string]any:
			ref := &object{Object: value}
			namespace, name := cmp.Or(text(ref, "namespace"), o.GetNamespace()), text(ref, "name")
			switch {
			case key == "clusterTrustBundle":
				found = append(found, old.trustBundles(ref)...)
			case key == "roleRef" && ref.GetKind() == "ClusterRole":
				add("", kindClusterRole, name)
			case key == "roleRef":
				add(namespace, kindRole, name)
			case slices.Contains(typedFields, key):
				kind := referencedKind(ref)
				if old.get("", kind, name) != nil {
					namespace = ""
				}
				add(namespace, kind, name)
			case strings.HasSuffix(key, "SecretRef"):
				add(namespace, kindSecret, name)
			default:
				add(namespace, selectorFields[key], name)
			}
		}
	}
	walkFields("", field(o, "metadata", "annotations"), visit)
	for key, value := range o.Object {
		if key != "metadata" && key != "status" && key != "data" {
			walkFields(key, value, visit)
		}
	}
	switch refOf(o).Kind {
	case kindStorageClass:
		for key := range section(o, "parameters") {
			prefix, isName := strings.CutSuffix(key, "-secret-name")
			namespace, name := text(o, "parameters", prefix+"-secret-namespace"), text(o, "parameters", key)
			if isName && !strings.Contains(namespace+name, "${") { // The provisioner fills in a template for each PVC.
				add(namespace, kindSecret, name)
			}
		}
	case kindValidatingBinding, kindMutatingBinding:
		found = append(found, old.policyInputs(o)...)
	case "FlowSchema.flowcontrol.apiserver.k8s.io":
		add("", kindPriorityLevel, text(o, "spec", "priorityLevelConfiguration", "name"))
	case kindBGPPeer:
		if text(o, "spec", "passwordKey") != "" {
			add(metav1.NamespaceSystem, kindSecret, pool.Passwords)
		}
	}
	slices.SortFunc(found, func(a, b objectKey) int { return cmp.Or(cmp.Compare(a.namespace, b.namespace), a.compare(b.Ref)) })
	return slices.Compact(found)
}

// referencedKind returns the kind in a reference that has either an API group or an API version.
func referencedKind(ref *object) string {
	group := cmp.Or(text(ref, "apiGroup"), text(ref, "group"), ref.GroupVersionKind().Group)
	if ref.GetKind() == "" {
		return ""
	}
	return schema.GroupKind{Group: group, Kind: ref.GetKind()}.String()
}

// trustBundles returns the ClusterTrustBundles of a projected volume. This cluster has its own for Kubernetes' signers.
func (old oldCluster) trustBundles(projection *object) (bundles []objectKey) {
	signer := text(projection, "signerName")
	for _, bundle := range old.in("").ofKind("ClusterTrustBundle.certificates.k8s.io") {
		isSelected := signer != "" && signer == text(bundle, "spec", "signerName") && selectorMatches(section(projection, "labelSelector"), bundle)
		if (isSelected || bundle.GetName() == text(projection, "name")) && !isCreatedByAPIServer(bundle) {
			bundles = append(bundles, keyOf(bundle))
		}
	}
	return bundles
}

func policyKey(binding *object) objectKey {
	kind := strings.Replace(refOf(binding).Kind, "PolicyBinding.", "Policy.", 1)
	return objectKey{Ref: Ref{kind, text(binding, "spec", "policyName")}}
}

// policyInputs returns the admission policy of a binding, and the objects that hold its parameters.
func (old oldCluster) policyInputs(binding *object) []objectKey {
	inputs, policy := []objectKey{policyKey(binding)}, old.find(policyKey(binding))
	if policy == nil || field(binding, "spec", "paramRef") == nil {
		return inputs
	}
	kind := referencedKind(&object{Object: section(policy, "spec", "paramKind")})
	namespace := text(binding, "spec", "paramRef", "namespace")
	if name := text(binding, "spec", "paramRef", "name"); name != "" {
		return append(inputs, objectKey{namespace, Ref{kind, name}})
	}
	for _, parameters := range old.in(namespace).ofKind(kind) {
		if selectorMatches(section(binding, "spec", "paramRef", "selector"), parameters) {
			inputs = append(inputs, keyOf(parameters))
		}
	}
	return inputs
}

// selectorMatches takes a missing label selector to match everything, as admission does.
func selectorMatches(selector map[string]any, o *object) bool {
	return selector == nil || anySelectorMatches([]map[string]any{selector}, o)
}

func isWorkload(o *object) bool { return ruleFor(o).phase == phaseWorkloads }

// serviceAccountsOf returns the ServiceAccounts among the subjects of a binding, in any of their three notations. A key
// without a name stands for all ServiceAccounts of its namespace.
func serviceAccountsOf(binding *object) (accounts []objectKey) {
	for _, fields := range items(binding, "subjects") {
		subject := &object{Object: fields}
		name := text(subject, "name")
		switch subject.GetKind() {
		case kindAccount:
			accounts = append(accounts, objectKey{cmp.Or(text(subject, "namespace"), binding.GetNamespace()), Ref{kindAccount, name}})
		case "User":
			if qualified, isAccount := strings.CutPrefix(name, "system:serviceaccount:"); isAccount {
				namespace, account, _ := strings.Cut(qualified, ":")
				accounts = append(accounts, objectKey{namespace, Ref{kindAccount, account}})
			}
		case "Group":
			if namespace, isAccounts := strings.CutPrefix(name, "system:serviceaccounts:"); isAccounts {
				accounts = append(accounts, objectKey{namespace, Ref{Kind: kindAccount}})
			}
		}
	}
	return accounts
}

func isRoleBinding(o *object) bool {
	return refOf(o).Kind == kindRoleBinding || refOf(o).Kind == kindClusterRoleBinding
}
