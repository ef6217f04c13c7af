package main

import (
	"bytes"
	"compress/gzip"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/cert"
	"pgregory.net/rapid"
	"sigs.k8s.io/yaml"
)

// markerKey annotates each generated object, which tells its copy from another object of its name.
const markerKey = "example.com/generated"

// purpose is what a generated object means to the owner of the old cluster.
type purpose int

const (
	// userObject holds data or has an effect, so its loss needs a warning.
	userObject purpose = iota
	// passiveObject has no effect unless another object needs it.
	passiveObject
	// clusterState describes hosts or allocations, or is generated from other objects.
	clusterState
	// addOnObject belongs to an add-on that Tripod replaces, and must not be copied.
	addOnObject
)

// oldObject is a generated object, with what the generator knows about it. The checks rely on nothing else.
type oldObject struct {
	*unstructured.Unstructured
	purpose purpose
	needs   []*oldObject
	owner   *oldObject
	// address is the load balancer address that a Service gets in the old cluster.
	address string
	// staysBehind is true for an application's object that cannot be moved.
	staysBehind bool
	// needsWarning is true for an object whose copy cannot work as it did.
	needsWarning bool
	// conflicts is true if the new cluster has another object of this name.
	conflicts bool
	// selectorPath leads to the namespace selector of a cluster-wide rule. For a webhook, it begins at that webhook.
	selectorPath []string
}

func (o *oldObject) id() objectID { return idOfObject(o.Unstructured) }

func (o *oldObject) as(p purpose) *oldObject {
	o.purpose = p
	return o
}

func (o *oldObject) needing(others ...*oldObject) *oldObject {
	o.needs = append(o.needs, others...)
	return o
}

// selecting records where a cluster-wide rule has its namespace selector. Its copy must change unless it has exceptions.
func (o *oldObject) selecting(selector string, path ...string) *oldObject {
	o.selectorPath, o.needsWarning = path, selector != withoutSystemNamespaces
	return o
}

func (o *oldObject) label(key, value string) *oldObject {
	_ = unstructured.SetNestedField(o.Object, value, "metadata", "labels", key) // The parents are maps.
	return o
}

func (o *oldObject) annotate(key, value string) *oldObject {
	_ = unstructured.SetNestedField(o.Object, value, "metadata", "annotations", key) // The parents are maps.
	return o
}

// oldSite is a generated old cluster.
type oldSite struct {
	t          *rapid.T
	namespaces []string
	objects    []*oldObject
	// dnsCommands must be in the report of a complete import.
	dnsCommands []string
	// strictBinding may be nil.
	strictBinding *oldObject
	// mayWarn is false if a complete import has no reason to warn.
	mayWarn bool
	used    map[string]bool
	serial  int
}

const (
	rbacV1      = "rbac.authorization.k8s.io/v1 "
	admissionV1 = "admissionregistration.k8s.io/v1 "
	storageV1   = "storage.k8s.io/v1 "
	networkV1   = "networking.k8s.io/v1 "
	resourceV1  = "resource.k8s.io/v1 "
)

func choose[T any](s *oldSite, what string, options ...T) T {
	return rapid.SampledFrom(options).Draw(s.t, what)
}

// once reports whether this is the first call with a key.
func (s *oldSite) once(key string) bool {
	isFirst := !s.used[key]
	s.used[key] = true
	return isFirst
}

func (s *oldSite) next() int {
	s.serial++
	return s.serial
}

// named adds an object. kind is "APIVERSION KIND", and body has its other fields in YAML.
func (s *oldSite) named(kind, namespace, name, body string, args ...any) *oldObject {
	if namespace != "" {
		s.namespace(namespace)
	}
	version, kind, _ := strings.Cut(kind, " ")
	o := &oldObject{Unstructured: &unstructured.Unstructured{}}
	source := fmt.Sprintf("{apiVersion: %s, kind: %s, %s}", version, kind, fmt.Sprintf(body, args...))
	if err := yaml.Unmarshal([]byte(source), o.Unstructured); err != nil {
		s.t.Fatalf("%s: %v", source, err)
	}
	o.SetNamespace(namespace)
	o.SetName(name)
	s.objects = append(s.objects, o.annotate(markerKey, "true"))
	return o
}

// add adds a user's object, often with a name or a label that suggests that it belongs to the old distribution.
func (s *oldSite) add(kind, namespace, body string, args ...any) *oldObject {
	prefixes := []string{"app", "calico", "cilium", "coredns", "flannel", "k3s", "kube-proxy", "kubeadm", "metallb", "metrics-server", "svclb"}
	if strings.HasPrefix(kind, rbacV1) {
		prefixes = append(prefixes, "system:app", "kubeadm:app", "tripod:app", "system:controller:app")
	}
	o := s.named(kind, namespace, fmt.Sprint(choose(s, "name", prefixes...), "-", s.next()), body, args...)
	switch choose(s, "disguise", "none", "bootstrapping", "automanaged", "tripod", "fairness", "release") {
	case "bootstrapping":
		o.label("kubernetes.io/bootstrapping", "rbac-defaults")
	case "automanaged":
		if o.GetKind() != "APIService" {
			o.label("kube-aggregator.kubernetes.io/automanaged", "true")
		}
	case "tripod":
		o.label("app.kubernetes.io/managed-by", "tripod")
	case "fairness":
		if !strings.HasPrefix(kind, "flowcontrol") {
			o.annotate("apf.kubernetes.io/autoupdate-spec", "true")
		}
	case "release":
		o.annotate("meta.helm.sh/release-name", "cilium-docs").annotate("meta.helm.sh/release-namespace", "kube-system")
	}
	return o
}

func (s *oldSite) namespace(name string) {
	if !slices.Contains([]string{"default", "kube-system", "kube-public"}, name) && s.once("namespace "+name) {
		s.named("v1 Namespace", "", name, "").as(passiveObject)
	}
}

func (s *oldSite) applicationNamespace() string { return choose(s, "namespace", s.namespaces...) }

// anyNamespace may also return a namespace that an import takes for the distribution's.
func (s *oldSite) anyNamespace() string {
	return choose(s, "namespace", append(slices.Clone(s.namespaces), "kube-system", "kube-public", "metallb-system", "system-upgrade")...)
}

// workload returns the kind and the body of a workload whose pods have the given fields.
func (s *oldSite) workload(image, podFields string, kinds ...string) (kind, body string) {
	labels := fmt.Sprintf("{pod: p%d}", s.next())
	spec := fmt.Sprintf("containers: [{name: main, image: %q}], %s", image, podFields)
	template := fmt.Sprintf("template: {metadata: {labels: %s}, spec: {%s}}", labels, spec)
	job := fmt.Sprintf("template: {spec: {restartPolicy: Never, %s}}", spec)
	switch kind = choose(s, "workload", kinds...); kind {
	case "Pod":
		return "v1 Pod", "spec: {" + spec + "}"
	case "ReplicationController":
		return "v1 " + kind, "spec: {selector: " + labels + ", " + template + "}"
	case "Job":
		return "batch/v1 Job", "spec: {" + job + "}"
	case "CronJob":
		return "batch/v1 CronJob", `spec: {schedule: "0 0 29 2 *", jobTemplate: {spec: {` + job + "}}}"
	}
	return "apps/v1 " + kind, "spec: {selector: {matchLabels: " + labels + "}, " + template + "}"
}

var workloadKinds = []string{"Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "CronJob", "Pod"}

func (s *oldSite) addWorkload(namespace, podFields string, kinds ...string) *oldObject {
	kind, body := s.workload("example.com/shop/web:1", podFields, kinds...)
	return s.add(kind, namespace, "%s", body)
}

func (s *oldSite) addSecret(namespace string) *oldObject {
	return s.add("v1 Secret", namespace, "stringData: {key: old}")
}

func (s *oldSite) addService(namespace string) *oldObject {
	return s.add("v1 Service", namespace, "spec: {selector: {pod: none}, ports: [{port: 443}]}")
}

func (s *oldSite) addRole(kind, namespace string) *oldObject {
	return s.add(rbacV1+kind, namespace, `rules: [{apiGroups: [""], resources: [pods], verbs: [get]}]`).as(passiveObject)
}

func (s *oldSite) addBinding(namespace, roleKind, role, subject string) *oldObject {
	kind := "RoleBinding"
	if namespace == "" {
		kind = "ClusterRoleBinding"
	}
	return s.add(rbacV1+kind, namespace, "roleRef: {kind: %s, name: %q}, subjects: [%s]", roleKind, role, subject)
}

// addCRD adds the definition of a kind, unless it exists.
func (s *oldSite) addCRD(group, kind, scope string) *oldObject {
	plural := strings.ToLower(kind) + "s"
	if i := slices.IndexFunc(s.objects, func(o *oldObject) bool { return o.GetName() == plural+"."+group }); i >= 0 {
		return s.objects[i]
	}
	return s.named("apiextensions.k8s.io/v1 CustomResourceDefinition", "", plural+"."+group, `spec: {group: %s, scope: %s,
		names: {kind: %s, plural: %s}, versions: [{name: v1, served: true, storage: true,
		schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}`, group, scope, kind, plural).as(passiveObject)
}

// addRelease makes the objects a Helm release, and returns its record.
func (s *oldSite) addRelease(namespace string, objects ...*oldObject) *oldObject {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write([]byte(`{"manifest": ""}`))
	requireNoError(s.t, err)
	requireNoError(s.t, w.Close())
	name := fmt.Sprint("release-", s.next())
	for _, o := range objects {
		o.annotate("meta.helm.sh/release-name", name).annotate("meta.helm.sh/release-namespace", namespace)
	}
	record := s.named("v1 Secret", namespace, "sh.helm.release.v1."+name+".v1", "stringData: {release: %q}",
		base64.StdEncoding.EncodeToString(compressed.Bytes()))
	return record.label("owner", "helm").label("name", name).label("version", "1").label("status", "deployed")
}

// siteParts each add a group of related objects.
var siteParts = []func(*oldSite){
	(*oldSite).addApplication, (*oldSite).addAccess, (*oldSite).addAggregatedRole, (*oldSite).addUserAccess, (*oldSite).addPlainObjects,
	(*oldSite).addOwnedObjects, (*oldSite).addVolume, (*oldSite).addEphemeralVolume, (*oldSite).addIngress, (*oldSite).addDefaultPriority,
	(*oldSite).addDevices, (*oldSite).addCustomResources, (*oldSite).addChart, (*oldSite).addAdmissionPolicy, (*oldSite).addWebhook,
	(*oldSite).addAPIService, (*oldSite).addNetworkPolicies, (*oldSite).addPinnedPod, (*oldSite).addClusterSettings, (*oldSite).addHostState,
	(*oldSite).addAddOn, (*oldSite).addNodeLocalDNS, (*oldSite).addTripodPool, (*oldSite).addConflict, (*oldSite).addTrustBundle,
	(*oldSite).addStrictPolicy,
}

func generateSite(t *rapid.T) *oldSite {
	s := &oldSite{t: t, used: map[string]bool{}}
	names := rapid.SampledFrom([]string{"shop", "default", "metallb", "cilium", "kube-shop"})
	s.namespaces = rapid.SliceOfNDistinct(names, 1, 3, rapid.ID).Draw(t, "namespaces")
	for _, name := range s.namespaces {
		s.add("v1 ConfigMap", name, "data: {key: old}")
	}
	for _, part := range rapid.Permutation(siteParts).Draw(t, "order")[:choose(s, "parts", len(siteParts), 3, 6, 12)] {
		part(s)
	}
	return s
}

func (s *oldSite) addApplication() {
	namespace := s.anyNamespace()
	pullSecret, secret := s.addSecret(namespace), s.addSecret(namespace)
	account := s.add("v1 ServiceAccount", namespace, "imagePullSecrets: [{name: %s}]", pullSecret.GetName()).as(passiveObject).needing(pullSecret)
	settings := s.add("v1 ConfigMap", namespace, "data: {key: old}")
	priority := s.add("scheduling.k8s.io/v1 PriorityClass", "", "value: 10").as(passiveObject)
	runtime := s.add("node.k8s.io/v1 RuntimeClass", "", "handler: runc").as(passiveObject)
	fields := fmt.Sprintf(`serviceAccountName: %s, priorityClassName: %s, runtimeClassName: %s,
		volumes: [{name: a, configMap: {name: %s}}, {name: b, projected: {sources: [{secret: {name: %s}}]}}]`,
		account.GetName(), priority.GetName(), runtime.GetName(), settings.GetName(), secret.GetName())
	workload := s.addWorkload(namespace, fields, workloadKinds...).needing(account, secret, settings, priority, runtime)
	if workload.GetKind() == "Deployment" {
		s.add("autoscaling/v2 HorizontalPodAutoscaler", namespace,
			"spec: {maxReplicas: 1, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: %s}}", workload.GetName()).needing(workload)
	}
}

func (s *oldSite) addAccess() {
	namespace := s.applicationNamespace()
	account := s.add("v1 ServiceAccount", namespace, "").as(passiveObject)
	subject := choose(s, "subject",
		fmt.Sprintf("{kind: ServiceAccount, namespace: %s, name: %s}", namespace, account.GetName()),
		fmt.Sprintf(`{kind: User, name: "system:serviceaccount:%s:%s"}`, namespace, account.GetName()),
		fmt.Sprintf(`{kind: Group, name: "system:serviceaccounts:%s"}`, namespace))
	home := choose(s, "binding's namespace", "", "kube-system", namespace)
	role := s.addRole("ClusterRole", "")
	if home != "" && choose(s, "role", "ClusterRole", "Role") == "Role" {
		role = s.addRole("Role", home)
	}
	account.needing(s.addBinding(home, role.GetKind(), role.GetName(), subject).needing(role))
}

func (s *oldSite) addAggregatedRole() {
	part := s.addRole("ClusterRole", "").label("rbac.authorization.k8s.io/aggregate-to-view", "true")
	s.addBinding(s.applicationNamespace(), "ClusterRole", choose(s, "role", "view", "edit"), "{kind: User, name: alice}").needing(part)
}

func (s *oldSite) addUserAccess() {
	role := s.addRole("ClusterRole", "")
	subject := choose(s, "subject", "{kind: User, name: alice}", "{kind: Group, name: ops}", `{kind: Group, name: "system:serviceaccounts"}`)
	s.addBinding(choose(s, "binding's namespace", "", "kube-system", s.namespaces[0]), "ClusterRole", role.GetName(), subject).needing(role)
}

func (s *oldSite) addPlainObjects() {
	namespace := s.anyNamespace()
	s.addSecret(namespace)
	s.add("v1 ConfigMap", namespace, "binaryData: {key: b2xk}").annotate("control-plane.alpha.kubernetes.io/leader", "{}")
	s.add("v1 LimitRange", namespace, "spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 1Ti}}]}")
	s.add("v1 ResourceQuota", namespace, "spec: {hard: {count/widgets.example.net: 1}}")
	s.add("v1 PodTemplate", namespace, "template: {spec: {containers: [{name: main, image: web}]}}")
	s.add("policy/v1 PodDisruptionBudget", namespace, "spec: {maxUnavailable: 1, selector: {matchLabels: {pod: none}}}")
	s.add("apps/v1 ControllerRevision", namespace, "revision: 1, data: {key: old}")
	service := s.add("v1 Service", namespace, "spec: {ports: [{port: 80}]}")
	service.needing(s.named("v1 Endpoints", namespace, service.GetName(), "subsets: [{addresses: [{ip: 192.0.2.9}], ports: [{port: 80}]}]"))
	s.add("coordination.k8s.io/v1 Lease", namespace, "spec: {}").as(clusterState)
}

// addOwnedObjects adds objects whose controller does not create them.
func (s *oldSite) addOwnedObjects() {
	namespace := s.applicationNamespace()
	owner := s.add("v1 ConfigMap", namespace, "data: {key: old}")
	s.addWorkload(namespace, "", "Job", "Pod", "ReplicaSet").owner = owner
	pod := s.addWorkload(namespace, "", "Pod")
	s.addSecret(namespace).owner = pod
	s.add("v1 PersistentVolumeClaim", namespace, "spec: {storageClassName: local, %s}", claimFields).owner = pod
	service := s.add("v1 Service", namespace, "spec: {ports: [{port: 80}]}")
	slice := s.add("discovery.k8s.io/v1 EndpointSlice", namespace, "addressType: IPv4, endpoints: [{addresses: [192.0.2.9]}]")
	slice.label("kubernetes.io/service-name", service.GetName()).owner = service
	service.needing(slice)
}

const claimFields = "accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}"

// addVolume adds a PVC that keeps its volume.
func (s *oldSite) addVolume() {
	namespace := s.applicationNamespace()
	driver := s.add(storageV1+"CSIDriver", "", "spec: {}").as(passiveObject)
	provisionerSecret := s.addSecret(choose(s, "Secret's namespace", "kube-system", s.applicationNamespace()))
	class := s.add(storageV1+"StorageClass", "", `provisioner: %s, parameters: {csi.storage.k8s.io/provisioner-secret-name: %s,
		csi.storage.k8s.io/provisioner-secret-namespace: %s}`, driver.GetName(), provisionerSecret.GetName(), provisionerSecret.GetNamespace())
	class.as(passiveObject).needing(driver, provisionerSecret)
	attributes := s.add(storageV1+"VolumeAttributesClass", "", "driverName: %s, parameters: {speed: high}", driver.GetName()).as(passiveObject)
	nodeSecret := s.addSecret("kube-system")
	classes := fmt.Sprintf("storageClassName: %s, volumeAttributesClassName: %s", class.GetName(), attributes.GetName())
	volume := s.add("v1 PersistentVolume", "", `spec: {%s, accessModes: [ReadWriteOnce], capacity: {storage: 1Gi},
		csi: {driver: %s, volumeHandle: a, nodeStageSecretRef: {namespace: kube-system, name: %s}}}`, classes, driver.GetName(), nodeSecret.GetName())
	claim := s.add("v1 PersistentVolumeClaim", namespace, "spec: {%s, volumeName: %s, %s}", classes, volume.GetName(), claimFields)
	claim.needing(class, attributes, volume.needing(driver, nodeSecret))
	s.addWorkload(namespace, "volumes: [{name: a, persistentVolumeClaim: {claimName: "+claim.GetName()+"}}]", workloadKinds...).needing(claim)
}

func (s *oldSite) addEphemeralVolume() {
	class := s.add(storageV1+"StorageClass", "", "provisioner: example.com/scratch").as(passiveObject)
	fields := "volumes: [{name: a, ephemeral: {volumeClaimTemplate: {spec: {storageClassName: " + class.GetName() + ", " + claimFields + "}}}}]"
	s.addWorkload(s.applicationNamespace(), fields, workloadKinds...).needing(class)
}

func (s *oldSite) addIngress() {
	namespace := s.applicationNamespace()
	service, secret := s.addService(namespace), s.addSecret(namespace)
	ingress := s.add(networkV1+"Ingress", namespace, "spec: {tls: [{secretName: %s}], defaultBackend: {service: {name: %s, port: {number: 443}}}}",
		secret.GetName(), service.GetName()).needing(service, secret)
	parameters := s.add("v1 ConfigMap", "kube-system", "data: {key: old}")
	class := s.add(networkV1+"IngressClass", "", "spec: {controller: example.com/ingress, parameters: {kind: ConfigMap, %s, name: %s}}",
		"scope: Namespace, namespace: kube-system", parameters.GetName()).as(passiveObject).needing(parameters)
	if s.once("default IngressClass") { // The Ingress is older, so it has no class.
		class.annotate("ingressclass.kubernetes.io/is-default-class", "true")
	} else {
		requireNoError(s.t, unstructured.SetNestedField(ingress.Object, class.GetName(), "spec", "ingressClassName"))
	}
	ingress.needing(class)
}

func (s *oldSite) addDefaultPriority() {
	if s.once("default PriorityClass") {
		class := s.add("scheduling.k8s.io/v1 PriorityClass", "", "value: 5, globalDefault: true").as(passiveObject)
		s.addWorkload(s.applicationNamespace(), "", workloadKinds...).needing(class)
	}
}

func (s *oldSite) addDevices() {
	namespace := s.applicationNamespace()
	class := s.add(resourceV1+"DeviceClass", "", "spec: {}").as(passiveObject)
	devices := "{devices: {requests: [{name: a, exactly: {deviceClassName: " + class.GetName() + "}}]}}"
	claim := s.add(resourceV1+"ResourceClaim", namespace, "spec: %s", devices).needing(class)
	template := s.add(resourceV1+"ResourceClaimTemplate", namespace, "spec: {spec: %s}", devices).needing(class)
	fields := fmt.Sprintf("resourceClaims: [{name: a, resourceClaimName: %s}, {name: b, resourceClaimTemplateName: %s}]", claim.GetName(), template.GetName())
	s.addWorkload(namespace, fields, workloadKinds...).needing(claim, template)
}

func (s *oldSite) addCustomResources() {
	namespaced, clusterWide := s.addCRD("example.com", "Catalog", "Namespaced"), s.addCRD("example.com", "Issuer", "Cluster")
	secret := s.addSecret(choose(s, "Secret's namespace", "kube-system", s.applicationNamespace()))
	issuer := s.add("example.com/v1 Issuer", "", "spec: {keySecretRef: {namespace: %s, name: %s}}", secret.GetNamespace(), secret.GetName())
	namespace := s.anyNamespace()
	catalog := s.add("example.com/v1 Catalog", namespace, "spec: {issuer: %s}", issuer.GetName()).needing(namespaced, issuer.needing(clusterWide, secret))
	s.addSecret(namespace).owner = catalog
	s.addWorkload(namespace, "", "Job").as(clusterState).owner = catalog
}

func (s *oldSite) addChart() {
	namespace := s.applicationNamespace()
	objects := []*oldObject{
		s.addWorkload(namespace, "", workloadKinds...), s.addRole("ClusterRole", ""), s.addService("kube-system"), s.addSecret(s.applicationNamespace()),
	}
	s.addRelease(namespace, objects...).needing(objects...)
}

const withoutSystemNamespaces = `{matchExpressions: [
	{key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, kube-public, kube-node-lease]}]}`

// namespaceSelector returns a selector of all application namespaces.
func (s *oldSite) namespaceSelector() string {
	return choose(s, "namespace selector", "{}", withoutSystemNamespaces, "{matchExpressions: [{key: open, operator: DoesNotExist}]}",
		"{matchExpressions: [{key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system]}]}")
}

// addAdmissionPolicy adds a policy for all application namespaces. It matches no request of the test.
func (s *oldSite) addAdmissionPolicy() {
	kind, effect, actions := "ValidatingAdmissionPolicy", "validations: [{expression: 'false'}]", "validationActions: [Deny]"
	if choose(s, "policy", "validating", "mutating") == "mutating" {
		kind, actions = "MutatingAdmissionPolicy", ""
		effect = `reinvocationPolicy: Never,
			mutations: [{patchType: JSONPatch, jsonPatch: {expression: '[JSONPatch{op: "add", path: "/tty", value: false}]'}}]`
	}
	parameters := s.add("v1 ConfigMap", choose(s, "parameters' namespace", "kube-system", s.applicationNamespace()), "data: {key: old}")
	policy := s.add(admissionV1+kind, "", `spec: {paramKind: {apiVersion: v1, kind: ConfigMap}, %s, matchConstraints: {resourceRules: [
		{apiGroups: [""], apiVersions: [v1], operations: [CONNECT], resources: [pods/exec]}]}}`, effect).as(passiveObject)
	selector := s.namespaceSelector()
	binding := s.add(admissionV1+kind+"Binding", "", `spec: {policyName: %s, matchResources: {namespaceSelector: %s},
		paramRef: {namespace: %s, name: %s, parameterNotFoundAction: Deny}, %s}`,
		policy.GetName(), selector, parameters.GetNamespace(), parameters.GetName(), actions)
	s.governNamespaces(binding.needing(policy, parameters).selecting(selector, "spec", "matchResources", "namespaceSelector"))
}

// probeName is the name of the ConfigMaps that a strict policy rejects.
const probeName = "rejected"

// addStrictPolicy adds a policy for all namespaces, which checkStrictPolicy tries in the new cluster.
func (s *oldSite) addStrictPolicy() {
	policy := s.add(admissionV1+"ValidatingAdmissionPolicy", "", `spec: {validations: [{expression: "request.name != '%s'"}],
		matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [configmaps]}]}}`, probeName)
	s.strictBinding = s.add(admissionV1+"ValidatingAdmissionPolicyBinding", "", "spec: {policyName: %s, validationActions: [Deny]}", policy.GetName())
	s.governNamespaces(s.strictBinding.needing(policy.as(passiveObject)).selecting("", "spec", "matchResources", "namespaceSelector"))
}

// governNamespaces records that every application namespace needs a cluster-wide rule.
func (s *oldSite) governNamespaces(rule *oldObject) {
	for _, o := range s.objects {
		if o.GetKind() == "Namespace" && slices.Contains(s.namespaces, o.GetName()) {
			o.needing(rule)
		}
	}
}

const webhookFields = `name: hook.example.com, admissionReviewVersions: [v1], sideEffects: None,
	rules: [{apiGroups: [""], apiVersions: [v1], operations: [CONNECT], resources: [pods/exec]}]`

func (s *oldSite) addWebhook() {
	kind := admissionV1 + choose(s, "webhook", "Validating", "Mutating") + "WebhookConfiguration"
	if choose(s, "backend", "service", "url") == "url" {
		s.add(kind, "", `webhooks: [{clientConfig: {url: "https://127.0.0.1:1"}, %s}]`, webhookFields)
		return
	}
	service := s.addService(s.anyNamespace())
	selector := s.namespaceSelector()
	service.needing(s.add(kind, "", "webhooks: [{clientConfig: {service: {namespace: %s, name: %s}}, namespaceSelector: %s, %s}]",
		service.GetNamespace(), service.GetName(), selector, webhookFields).needing(service).selecting(selector, "namespaceSelector"))
}

func (s *oldSite) addAPIService() {
	service, group := s.addService(s.applicationNamespace()), fmt.Sprintf("api%d.example.com", s.next())
	service.needing(s.named("apiregistration.k8s.io/v1 APIService", "", "v1."+group,
		"spec: {group: %s, version: v1, groupPriorityMinimum: 1, versionPriority: 1, service: {namespace: %s, name: %s}}",
		group, service.GetNamespace(), service.GetName()).needing(service))
	s.mayWarn = true // Its objects cannot be read.
}

func (s *oldSite) addOldNode() {
	if s.once("node") {
		s.named("v1 Node", "", "server2", "spec: {podCIDR: 10.244.200.0/24, unschedulable: true, taints: [{key: a, effect: NoSchedule}]}").as(clusterState)
	}
}

func (s *oldSite) addNetworkPolicies() {
	s.addOldNode()
	block := choose(s, "block", "{cidr: 192.0.2.0/24}", "{cidr: 10.244.0.0/16}", "{cidr: 0.0.0.0/0, except: [10.244.0.0/16]}")
	policy := s.add(networkV1+"NetworkPolicy", s.applicationNamespace(), "spec: {podSelector: {}, egress: [{to: [{ipBlock: %s}]}]}", block)
	policy.needsWarning = strings.Contains(block, "10.244")
	selector := s.namespaceSelector()
	subject, path := "namespaces: "+selector, []string{"spec", "subject", "namespaces"}
	if choose(s, "subject", "namespaces", "pods") == "pods" {
		subject, path = "pods: {podSelector: {}, namespaceSelector: "+selector+"}", []string{"spec", "subject", "pods", "namespaceSelector"}
	}
	rule := s.add("policy.networking.k8s.io/v1alpha2 ClusterNetworkPolicy", "", "spec: {tier: Admin, priority: 1, subject: {%s}}", subject)
	s.governNamespaces(rule.selecting(selector, path...))
}

func (s *oldSite) addPinnedPod() {
	s.addOldNode()
	s.addWorkload(s.applicationNamespace(), "nodeName: server2", "Pod", "CronJob").needsWarning = true
}

func (s *oldSite) addClusterSettings() {
	const flowControl = "flowcontrol.apiserver.k8s.io/v1 "
	level := s.add(flowControl+"PriorityLevelConfiguration", "", "spec: {type: Limited, limited: {limitResponse: {type: Reject}}}").as(passiveObject)
	s.add(flowControl+"FlowSchema", "", "spec: {priorityLevelConfiguration: {name: %s}}", level.GetName()).needing(level)
	s.add("v1 PersistentVolume", "", "spec: {storageClassName: spare, accessModes: [ReadWriteOnce], capacity: {storage: 1Gi}, hostPath: {path: /data}}")
	s.add(resourceV1+"DeviceTaintRule", "", "spec: {deviceSelector: {driver: gpu.example.com}, taint: {key: broken, effect: NoSchedule}}")
}

func (s *oldSite) addHostState() {
	s.addOldNode()
	s.add(storageV1+"VolumeAttachment", "", "spec: {attacher: example.com, nodeName: server9, source: {persistentVolumeName: none}}").as(clusterState)
	s.add(storageV1+"CSIStorageCapacity", s.anyNamespace(), "storageClassName: none").as(clusterState)
	s.add(resourceV1+"ResourceSlice", "", "spec: {driver: gpu.example.com, nodeName: server2, pool: {name: a, resourceSliceCount: 1}}").as(clusterState)
}

// addAddOn installs MetalLB, Cilium or Flannel, from a chart or from manifests.
func (s *oldSite) addAddOn() {
	type addOn struct{ image, usualNamespace, group, settings, state string }
	a := choose(s, "add-on",
		addOn{image: "example.com/metallb/speaker:v0.15.2", usualNamespace: "metallb-system", group: "metallb.io", settings: "BFDProfile", state: "L2Advertisement"},
		addOn{image: "example.com/cilium/cilium:v1.18.0", usualNamespace: "kube-system", group: "cilium.io", settings: "CiliumNetworkPolicy", state: "CiliumEndpoint"},
		addOn{image: "example.com/mirrored-flannelcni-flannel:v0.27.0", usualNamespace: "kube-flannel"})
	namespace := choose(s, "add-on's namespace", a.usualNamespace, s.applicationNamespace())
	settings := s.add("v1 ConfigMap", namespace, "data: {key: old}")
	objects := append(s.addAddOnWorkload(namespace, a.image, settings), settings.as(addOnObject))
	if choose(s, "installation", "chart", "manifests") == "chart" {
		s.addRelease(namespace, append(objects, s.addExtraManifests(namespace)...)...).as(addOnObject)
	}
	if a.group != "" {
		s.addCRD(a.group, a.settings, "Namespaced").as(addOnObject)
		s.addCRD(a.group, a.state, "Namespaced").as(addOnObject)
		s.add(a.group+"/v1 "+a.state, s.applicationNamespace(), "").as(addOnObject)
		s.add(a.group+"/v1 "+a.settings, s.applicationNamespace(), "").staysBehind = true
	}
}

// addExtraManifests adds a site's own objects, for the chart of an add-on.
func (s *oldSite) addExtraManifests(namespace string) []*oldObject {
	account, role := s.add("v1 ServiceAccount", namespace, "").as(passiveObject), s.addRole("ClusterRole", "")
	subject := fmt.Sprintf("{kind: ServiceAccount, namespace: %s, name: %s}", namespace, account.GetName())
	return []*oldObject{
		account, role, s.addBinding("", "ClusterRole", role.GetName(), subject).needing(role),
		s.addSecret(namespace), s.addService(namespace), s.add("v1 ConfigMap", s.anyNamespace(), "data: {key: old}"),
	}
}

func (s *oldSite) addAddOnWorkload(namespace, image string, settings *oldObject) []*oldObject {
	s.mayWarn = s.mayWarn || slices.Contains(s.namespaces, namespace)
	account := s.add("v1 ServiceAccount", namespace, "")
	fields := fmt.Sprintf("serviceAccountName: %s, volumes: [{name: a, configMap: {name: %s}}]", account.GetName(), settings.GetName())
	kind, body := s.workload(image, fields, "DaemonSet", "Deployment")
	service := s.add("v1 Service", namespace, "spec: {selector: {pod: p%d}, ports: [{port: 443}]}", s.serial)
	role := s.addRole("ClusterRole", "")
	objects := []*oldObject{
		account, service, role, s.add(kind, namespace, "%s", body),
		s.addBinding("", "ClusterRole", role.GetName(), fmt.Sprintf("{kind: ServiceAccount, namespace: %s, name: %s}", namespace, account.GetName())),
		s.add(admissionV1+"ValidatingWebhookConfiguration", "", "webhooks: [{clientConfig: {service: {namespace: %s, name: %s}}, %s}]",
			namespace, service.GetName(), webhookFields),
	}
	for _, o := range objects {
		// With a disguise, the add-on would really be in the release that users' objects only name.
		o.as(addOnObject).SetAnnotations(map[string]string{markerKey: "true"})
	}
	return objects
}

func (s *oldSite) addNodeLocalDNS() {
	namespace, zone := choose(s, "add-on's namespace", "kube-system", s.applicationNamespace()), fmt.Sprintf("zone%d.example.com", s.next())
	corefile := "cluster.local:53 {\n bind 169.254.20.10\n forward . __PILLAR__CLUSTER__DNS__\n}\n" + zone + ":53 {\n forward . 192.0.2.53\n}\n"
	settings := s.add("v1 ConfigMap", namespace, "data: {Corefile: %q}", corefile).as(addOnObject)
	s.addAddOnWorkload(namespace, "example.com/dns/k8s-dns-node-cache:1.26.4", settings)
	s.dnsCommands = append(s.dnsCommands, "controld dns stub set "+zone+" 192.0.2.53")
}

func (s *oldSite) addTripodPool() {
	if !s.once("pool") {
		return
	}
	passwords := s.named("v1 Secret", "kube-system", "bgp-passwords", "stringData: {router: old}")
	router := s.add("network.tripod.dev/v1 BGPPeer", "", "spec: {address: 192.0.2.254, peerASN: 64512, localASN: 64513, passwordKey: router}")
	pool := s.add("network.tripod.dev/v1 AddressPool", "", "spec: {addresses: [198.51.100.0/28], announce: [BGP]}").needing(router.needing(passwords))
	service := s.add("v1 Service", s.applicationNamespace(), "spec: {type: LoadBalancer, selector: {pod: none}, ports: [{port: 80}]}").needing(pool)
	service.annotate("network.tripod.dev/addresses", "198.51.100.7").address = "198.51.100.7"
}

func (s *oldSite) addTrustBundle() {
	authority, err := cert.NewSelfSignedCACert(cert.Config{CommonName: "site"}, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	requireNoError(s.t, err)
	encoded, err := cert.EncodeCertificates(authority)
	requireNoError(s.t, err)
	bundle := s.add("certificates.k8s.io/v1 ClusterTrustBundle", "", "spec: {trustBundle: %q}", encoded)
	fields := "volumes: [{name: a, projected: {sources: [{clusterTrustBundle: {path: ca.crt, name: " + bundle.GetName() + "}}]}}]"
	s.addWorkload(s.applicationNamespace(), fields, workloadKinds...).needing(bundle)
}

// addConflict adds an object whose name the new cluster uses for something else.
func (s *oldSite) addConflict() {
	priority := s.add("scheduling.k8s.io/v1 PriorityClass", "", "value: 10").as(passiveObject)
	priority.conflicts = true
	s.addWorkload(s.applicationNamespace(), "priorityClassName: "+priority.GetName(), "Deployment", "CronJob").needing(priority)
}
