//go:build system

package wide

import (
	"fmt"
	"reflect"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// certificateSpec is modelled on the certificate requests of PKI operators. Its schema has a few KiB.
type certificateSpec struct {
	Revision   string   `json:"revision"`
	SecretName string   `json:"secretName"`
	DNSNames   []string `json:"dnsNames"`
	Duration   string   `json:"duration,omitempty"`
	Usages     []string `json:"usages,omitempty"`

	IssuerRef  corev1.TypedLocalObjectReference `json:"issuerRef"`
	PrivateKey struct {
		Algorithm string `json:"algorithm,omitempty"`
		Size      int32  `json:"size,omitempty"`
	} `json:"privateKey"`
}

// agentSpec embeds one container, as the CRDs of many smaller operators do.
type agentSpec struct {
	Revision  string           `json:"revision"`
	Container corev1.Container `json:"container"`
	Affinity  *corev1.Affinity `json:"affinity,omitempty"`
}

// databaseSpec is modelled on the clusters of database and monitoring operators, which embed most of a pod's spec.
type databaseSpec struct {
	Revision   string            `json:"revision"`
	Replicas   int32             `json:"replicas"`
	Image      string            `json:"image"`
	Parameters map[string]string `json:"parameters,omitempty"`

	Resources       corev1.ResourceRequirements       `json:"resources"`
	Storage         corev1.PersistentVolumeClaimSpec  `json:"storage"`
	Sidecars        []corev1.Container                `json:"sidecars,omitempty" patchMergeKey:"name"`
	InitContainers  []corev1.Container                `json:"initContainers,omitempty" patchMergeKey:"name"`
	Volumes         []corev1.Volume                   `json:"volumes,omitempty" patchMergeKey:"name"`
	Affinity        *corev1.Affinity                  `json:"affinity,omitempty"`
	Tolerations     []corev1.Toleration               `json:"tolerations,omitempty"`
	Spread          []corev1.TopologySpreadConstraint `json:"spread,omitempty"`
	SecurityContext *corev1.PodSecurityContext        `json:"securityContext,omitempty"`
}

// section is a group of settings with defaults, limits and five CEL rules. A spec has several, under names from the seed.
type section struct {
	Enabled     bool                      `json:"enabled,omitempty"`
	Mode        string                    `json:"mode,omitempty"`
	Minimum     int32                     `json:"minimum"`
	Maximum     int32                     `json:"maximum"`
	Timeout     string                    `json:"timeout,omitempty"`
	Credentials *corev1.SecretKeySelector `json:"credentials,omitempty"`
	Targets     []target                  `json:"targets,omitempty" patchMergeKey:"name"`
}

type target struct {
	Name string `json:"name"`
	Port int32  `json:"port"`
}

type customStatus struct {
	Phase      string             `json:"phase,omitempty"`
	Replicas   int32              `json:"replicas,omitempty"`
	Members    []target           `json:"members,omitempty" patchMergeKey:"name"`
	Conditions []metav1.Condition `json:"conditions,omitempty" patchMergeKey:"type"`
}

// customType describes a CRD and its objects.
type customType struct {
	group, kind string
	spec        func(generator) any // returns a pointer to one of the spec types
	sections    int
}

var (
	certificateType = &customType{group: "pki.bench.example", kind: "Certificate", spec: generator.certificateSpec}
	databaseType    = &customType{group: "data.bench.example", kind: "Database", spec: generator.databaseSpec, sections: 24}
)

func (c *customType) resource() schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: c.group, Version: "v1", Resource: strings.ToLower(c.kind) + "s"}
}

func (c *customType) sectionNames(seed uint64) (names []string) {
	for _, word := range newGenerator(seed, c.kind).distinctWords(c.sections) {
		names = append(names, word+"Settings")
	}
	return names
}

func (c *customType) definition(seed uint64) *apiextensionsv1.CustomResourceDefinition {
	g := newGenerator(seed, c.kind)
	spec := g.schemaOf(reflect.TypeOf(c.spec(g)))
	for _, name := range c.sectionNames(seed) {
		spec.Properties[name] = g.sectionSchema()
	}
	subresources := &apiextensionsv1.CustomResourceSubresources{Status: &apiextensionsv1.CustomResourceSubresourceStatus{}}
	if _, scalable := spec.Properties["replicas"]; scalable {
		subresources.Scale = &apiextensionsv1.CustomResourceSubresourceScale{SpecReplicasPath: ".spec.replicas", StatusReplicasPath: ".status.replicas"}
		spec.XValidations = celRules{
			{Rule: "self.replicas == 1 || has(self.affinity) || has(self.spread)", Message: "replicas must be spread over nodes"},
			{Rule: "has(self.storage.storageClassName) == has(oldSelf.storage.storageClassName)", Message: "the storage class cannot be added or removed"},
		}
	}
	root := &jsonSchema{Type: "object", Description: g.sentence(8, 20), Required: []string{"spec"}, Properties: map[string]jsonSchema{
		"apiVersion": {Type: "string"}, "kind": {Type: "string"}, "metadata": {Type: "object"},
		"spec": spec, "status": g.schemaOf(reflect.TypeFor[customStatus]()),
	}}
	return &apiextensionsv1.CustomResourceDefinition{
		TypeMeta:   metav1.TypeMeta{APIVersion: apiextensionsv1.SchemeGroupVersion.String(), Kind: "CustomResourceDefinition"},
		ObjectMeta: metav1.ObjectMeta{Name: c.resource().GroupResource().String()},
		Spec: apiextensionsv1.CustomResourceDefinitionSpec{
			Group: c.group, Scope: apiextensionsv1.NamespaceScoped,
			Names: apiextensionsv1.CustomResourceDefinitionNames{Kind: c.kind, Plural: c.resource().Resource},
			Versions: []apiextensionsv1.CustomResourceDefinitionVersion{{
				Name: "v1", Served: true, Storage: true, Subresources: subresources,
				Schema: &apiextensionsv1.CustomResourceValidation{OpenAPIV3Schema: root},
				AdditionalPrinterColumns: []apiextensionsv1.CustomResourceColumnDefinition{
					{Name: "Ready", Type: "string", JSONPath: `.status.conditions[?(@.type=="Ready")].status`},
					{Name: "Phase", Type: "string", JSONPath: ".status.phase"},
					{Name: "Age", Type: "date", JSONPath: ".metadata.creationTimestamp"},
				},
			}},
		},
	}
}

func (g generator) sectionSchema() jsonSchema {
	s := g.schemaOf(reflect.TypeFor[section]())
	s.Description = g.sentence(10, 40)
	s.XValidations = celRules{
		{Rule: "self.minimum <= self.maximum", Message: "minimum must not exceed maximum"},
		{Rule: "!self.enabled || has(self.credentials)", Message: "an enabled section needs credentials"},
	}
	constrain(&s, "enabled", func(p *jsonSchema) { p.Default = new(jsonText("false")) })
	constrain(&s, "maximum", func(p *jsonSchema) { p.Maximum = new(float64(g.between(100, 10_000))) })
	constrain(&s, "mode", func(p *jsonSchema) {
		for _, word := range g.distinctWords(g.between(2, 5)) {
			p.Enum = append(p.Enum, jsonText(`"`+capitalize(word)+`"`))
		}
		p.Default, p.XValidations = &p.Enum[0], celRules{{Rule: "self == oldSelf", Message: "mode is immutable"}}
	})
	constrain(&s, "timeout", func(p *jsonSchema) {
		p.MaxLength, p.Pattern = new(int64(32)), `^([0-9]+(ms|s|m|h))+$`
		p.XValidations = celRules{{Rule: fmt.Sprintf("duration(self) <= duration('%dh')", g.between(1, 48)), Message: "timeout is too long"}}
	})
	constrain(&s, "targets", func(p *jsonSchema) {
		p.MaxItems = new(int64(16))
		p.XValidations = celRules{{Rule: fmt.Sprintf("self.all(t, t.port > %d || t.name.startsWith('system'))", g.between(100, 1023)), Message: "the port is reserved"}}
		constrain(p.Items.Schema, "name", func(name *jsonSchema) { name.MaxLength = new(int64(63)) })
	})
	return s
}

// object sets a quarter of the sections, because users leave most settings of a large CRD at their defaults.
func (c *customType) object(seed uint64, g generator, meta metav1.ObjectMeta) runtime.Object {
	spec, names := toMap(c.spec(g)), c.sectionNames(seed)
	for _, i := range g.Perm(len(names))[:len(names)/4] {
		spec[names[i]] = toMap(&section{
			Enabled: true, Minimum: int32(g.IntN(10)), Maximum: int32(g.between(10, 100)), Timeout: fmt.Sprintf("%ds", g.between(1, 600)),
			Credentials: g.secretKey(), Targets: g.targets(0, 3),
		})
	}
	return &unstructured.Unstructured{Object: map[string]any{"metadata": toMap(&meta), "spec": spec}}
}

func (g generator) targets(low, high int) (targets []target) {
	for _, word := range g.distinctWords(g.between(low, high)) {
		targets = append(targets, target{Name: word, Port: int32(g.between(1024, 9999))})
	}
	return targets
}

func (g generator) certificateSpec() any {
	spec := &certificateSpec{
		Revision: specStamp.text(0), SecretName: g.dnsLabel(), Duration: fmt.Sprintf("%dh", 24*g.between(30, 365)),
		Usages: []string{"server auth", "client auth"}, IssuerRef: corev1.TypedLocalObjectReference{APIGroup: new("pki.bench.example"), Kind: "Issuer", Name: g.word()},
	}
	spec.PrivateKey.Algorithm, spec.PrivateKey.Size = "ECDSA", 256
	for _, word := range g.distinctWords(g.between(1, 5)) {
		spec.DNSNames = append(spec.DNSNames, word+".apps.example")
	}
	return spec
}

func (g generator) agentSpec() any {
	return &agentSpec{Revision: specStamp.text(0), Container: g.container(mainContainer, 8080, nil)}
}

func (g generator) databaseSpec() any {
	pod := g.podSpec(map[string]string{"app": g.word()}, 1)
	spec := &databaseSpec{
		Revision: specStamp.text(0), Replicas: int32(g.between(1, 5)), Image: "registry.example/database@sha256:" + g.digest(),
		Parameters: map[string]string{}, Resources: g.resources(),
		Storage: corev1.PersistentVolumeClaimSpec{
			StorageClassName: new(g.word()), AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			Resources: corev1.VolumeResourceRequirements{Requests: corev1.ResourceList{corev1.ResourceStorage: resource.MustParse(fmt.Sprintf("%dGi", g.between(1, 500)))}},
		},
		Sidecars: pod.Containers, Volumes: pod.Volumes, Affinity: pod.Affinity, Tolerations: pod.Tolerations, SecurityContext: pod.SecurityContext,
	}
	for _, word := range g.distinctWords(g.between(6, 16)) {
		spec.Parameters["max_"+word] = fmt.Sprint(g.IntN(10_000))
	}
	return spec
}

func (g generator) customStatus() any {
	status := customStatus{Phase: "Running", Replicas: int32(g.between(1, 5)), Members: g.targets(1, 3), Conditions: []metav1.Condition{
		{Type: "Ready", Status: metav1.ConditionTrue, Reason: "Reconciled", Message: statusStamp.text(0), LastTransitionTime: fixedTime},
	}}
	for _, word := range g.distinctWords(g.between(1, 3)) {
		status.Conditions = append(status.Conditions, metav1.Condition{
			Type: capitalize(word) + "Ready", Status: metav1.ConditionTrue, Reason: capitalize(g.word()), Message: g.sentence(4, 12), LastTransitionTime: fixedTime,
		})
	}
	return status
}

// toMap converts a pointer to a generated struct. It panics for other types, which only a mistake in this package can give.
func toMap(pointer any) map[string]any {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(pointer)
	if err != nil {
		panic(err)
	}
	return fields
}
