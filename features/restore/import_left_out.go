package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	rbacvalidation "k8s.io/component-helpers/auth/rbac/validation"
)

// LeftOutObject is an object of the old cluster that an import does not copy. The name "*" stands for all objects of
// the kind, and a Namespace also stands for its objects.
type LeftOutObject struct {
	Step
	Namespace string `json:"namespace,omitempty"`
	// Routine is true if the reason is certain and needs no attention. The text report only counts such objects.
	Routine bool `json:"routine,omitempty"`
}

func newLeftOutKind(kind string) *LeftOutObject {
	return &LeftOutObject{Step: Step{Ref: Ref{kind, anyName}, Action: Skip}}
}

func (e *LeftOutObject) omitAsRoutine(note string) {
	e.omit(note)
	e.Routine = true
}

const (
	noteExcluded       = "it is excluded"
	noteExists         = "it exists in this cluster"
	noteDeleted        = "it is being deleted"
	noteInfrastructure = "it describes the old cluster's hosts or allocations"
	noteUnused         = "no imported namespace refers to it"
	warningDiffers     = "it differs from the old cluster's: compare the two"
)

// passiveKinds hold no data, and have no effect unless another object names them.
var passiveKinds = []string{
	kindClusterRole, kindRole, kindAccount, kindCRD, kindPriorityClass, kindPriorityLevel, kindRuntimeClass, kindIngressClass,
	kindStorageClass, kindAttributesClass, kindDriver, kindDeviceClass, kindValidatingPolicy, kindMutatingPolicy,
}

// readOwnObjects lists this cluster's objects of the kinds that the old one has cluster-wide and in its system namespaces.
func (p *importPlanner) readOwnObjects(ctx context.Context) error {
	p.own = map[objectKey]*object{}
	for namespace, state := range p.old {
		if namespace != "" && !isSystemNamespace(namespace) {
			continue
		}
		for kind, objects := range state.byKind {
			client, err := p.target.resource(objects[0].GroupVersionKind(), namespace)
			if meta.IsNoMatchError(err) || slices.Contains(infrastructureKinds, kind) {
				continue
			}
			if err != nil {
				return err
			}
			err = forEachObject(ctx, client, func(o *object) error {
				if kind == kindPriorityClass && field(o, "globalDefault") == true {
					p.defaultPriority = o.GetName()
				}
				if kind == kindNamespace && p.isResident(o) {
					p.residents = append(p.residents, &object{Object: o.Object})
				}
				if p.old.find(keyOf(o)) != nil {
					p.own[keyOf(o)] = &object{Object: o.Object}
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("list the kind %s in this cluster: %w", kind, err)
			}
		}
	}
	return nil
}

// listLeftOut reports every object that has no step.
func (p *importPlanner) listLeftOut() {
	claims := map[string]*object{} // by the name of their volume
	for _, claim := range p.old.ofKind(kindClaim) {
		claims[volumeName(claim)] = claim
	}
	for _, namespace := range slices.Sorted(maps.Keys(p.old)) {
		state := p.old[namespace]
		for _, kind := range slices.Sorted(maps.Keys(state.byKind)) {
			for _, o := range state.ofKind(kind) {
				if p.planned[keyOf(o)] != nil {
					continue
				}
				entry := &LeftOutObject{Step: Step{Ref: refOf(o), saved: o}, Namespace: namespace}
				p.explain(entry, claims)
				if entry.Warning != "" && len(p.Namespaces) > 0 && !p.concernsSelection(o) { // Another import may still copy it.
					entry.omit(entry.Warning)
				}
				p.plan.LeftOut = append(p.plan.LeftOut, entry)
			}
		}
	}
}

// explain gives the reason why an object is left out. It warns unless the object is known to be of no use here.
func (p *importPlanner) explain(entry *LeftOutObject, claims map[string]*object) {
	o, home := entry.saved, entry.Namespace
	isApplication := home != "" && !isSystemNamespace(home)
	switch own := p.own[keyOf(o)]; {
	case slices.ContainsFunc(p.Exclude, entry.matches):
		entry.omit(noteExcluded)
	case o.GetDeletionTimestamp() != nil:
		entry.omit(noteDeleted)
	case entry.Kind == kindNamespace && isSystemNamespace(entry.Name):
		entry.omitAsRoutine("it is a namespace of the old distribution")
	case entry.Kind == kindNamespace:
		entry.omit("it is not selected, and neither are its objects")
	case p.isLeftOutNamespace(home):
		entry.omitAsRoutine("its namespace is left out")
	case p.started[keyOf(o)]:
		entry.omitAsRoutine("its namespace has been started, so nothing is copied again")
	case isApplication && !isIncluded(p.Include, entry.Ref):
		entry.omitAsRoutine("it is not included")
	case p.old.get(home, entry.Kind, entry.Name) == nil:
		p.old.explainGenerated(entry)
	case p.components.omitIfReplaced(&entry.Step, o):
		entry.Routine = entry.Warning == "" && replacementByGroup(o) != ""
	case p.renamedPools[keyOf(o)] != "":
		entry.omit("its name is taken, so it is copied as " + p.renamedPools[keyOf(o)])
	case entry.Kind == kindAddressPool && p.hasAllAddressesOf(o):
		entry.omit("this cluster's pools have its addresses")
	case own != nil:
		explainExisting(entry, own)
	case isCreatedByAPIServer(o):
		entry.omitAsRoutine("the API server maintains it")
	case hasFinished(o):
		entry.omit("it has finished, and would run again")
	case entry.Kind == kindVolume && p.isLeftOutNamespace(text(o, "spec", "claimRef", "namespace")):
		entry.omitAsRoutine("the namespace of its PVC is left out")
	case entry.Kind == kindVolume && claims[entry.Name] != nil:
		p.explainBoundVolume(entry, claims[entry.Name])
	case p.isControlPlaneBinding(o), p.isControlPlaneAccount(o):
		entry.omit("Tripod has " + controlPlane + " built in")
	case slices.Contains(passiveKinds, entry.Kind):
		entry.omit(noteUnused)
	case home != "":
		entry.cancel("it is in a system namespace: if you need it, import it with --namespace %s --include", home)
	case len(backends(o)) > 0 && !isSystemNamespace(backends(o)[0].Namespace) && p.isImported(backends(o)[0].Namespace) && len(p.Namespaces) > 0:
		entry.omit("it is copied with namespace " + backends(o)[0].Namespace)
	default:
		entry.cancel("it is cluster-wide, and no imported namespace brings it along: if you need it, import it with --namespace kube-system --include")
	}
}

// isLeftOutNamespace reports whether the old cluster has an application's namespace that this import does not copy.
func (p *importPlanner) isLeftOutNamespace(name string) bool {
	key := objectKey{Ref: Ref{kindNamespace, name}}
	return p.old.find(key) != nil && !isSystemNamespace(name) && p.planned[key] == nil
}

func (p *importPlanner) explainBoundVolume(entry *LeftOutObject, claim *object) {
	if s := p.planned[keyOf(claim)]; s != nil && s.Action != Skip || p.started[keyOf(claim)] || p.old.isRecreated(claim) {
		entry.omitAsRoutine("its PVC gets a new volume")
		return
	}
	entry.cancel("it holds the data of a PVC that is left out: copy the data yourself if you need it")
}

func explainExisting(entry *LeftOutObject, own *object) {
	o := entry.saved
	// The roles of the control plane's components and the defaults of API fairness change with every release.
	followsRelease := isCreatedByAPIServer(o) || isKubernetesDefault(own) && hasAnyPrefix(entry.Name, "system:controller:", "system:kube-", "system:node")
	switch {
	case !differsFrom(o, own):
		entry.omitAsRoutine(noteExists)
	case followsRelease, slices.Contains(passiveKinds, entry.Kind) && !isKubernetesDefault(own):
		entry.omit("this cluster has its own, which differs")
	default:
		entry.omit(noteExists)
		entry.warn(warningDiffers)
	}
}

func hasAnyPrefix(s string, prefixes ...string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(s, prefix) })
}

// isKubernetesDefault reports whether an object of this cluster is marked as one that its API server creates. Authors
// copy these marks, so they mean nothing on an object that only the old cluster has.
func isKubernetesDefault(own *object) bool {
	return own.GetLabels()["kubernetes.io/bootstrapping"] != "" || own.GetLabels()["app.kubernetes.io/managed-by"] == "tripod" ||
		refOf(own).Kind == kindPriorityClass && strings.HasPrefix(own.GetName(), "system-")
}

// isCreatedByAPIServer reports whether the old API server would overwrite or delete the object if it were a user's.
func isCreatedByAPIServer(o *object) bool {
	switch o.GroupVersionKind().Group {
	case "apiregistration.k8s.io":
		return field(o, "spec", "service") == nil
	case "flowcontrol.apiserver.k8s.io":
		return o.GetAnnotations()["apf.kubernetes.io/autoupdate-spec"] == "true"
	case "certificates.k8s.io":
		return strings.HasPrefix(text(o, "spec", "signerName"), "kubernetes.io/")
	}
	return false
}

// isControlPlaneBinding reports whether a binding has a reserved name, and only the control plane's users as its subjects.
func (p *importPlanner) isControlPlaneBinding(o *object) bool {
	if !isRoleBinding(o) || !hasAnyPrefix(o.GetName(), "system:", "kubeadm:", "tripod:") {
		return false
	}
	return !slices.ContainsFunc(items(o, "subjects"), func(fields map[string]any) bool {
		subject := &object{Object: fields}
		if subject.GetKind() == kindAccount {
			account := p.old.get(metav1.NamespaceSystem, kindAccount, text(subject, "name"))
			return text(subject, "namespace") != metav1.NamespaceSystem || account != nil && !p.isControlPlaneAccount(account)
		}
		name := text(subject, "name")
		return !hasAnyPrefix(name, "system:", "kubeadm:", "kube-apiserver") || hasAnyPrefix(name, "system:serviceaccount", "system:authenticated")
	})
}

// isControlPlaneAccount reports whether an object is the ServiceAccount of a built-in controller.
func (p *importPlanner) isControlPlaneAccount(o *object) bool {
	return refOf(o).Kind == kindAccount && o.GetNamespace() == metav1.NamespaceSystem &&
		p.old.get("", kindClusterRoleBinding, "system:controller:"+o.GetName()) != nil
}

// concernsSelection reports whether a left-out object is in a selected namespace or one of its releases, governs it, or grants it access.
func (p *importPlanner) concernsSelection(o *object) bool {
	if len(p.Include) > 0 {
		return false
	}
	return slices.ContainsFunc(p.Namespaces, func(name string) bool {
		grantsAccess := slices.ContainsFunc(serviceAccountsOf(o), func(account objectKey) bool { return account.namespace == name }) ||
			slices.ContainsFunc(items(o, "subjects"), func(subject map[string]any) bool {
				return subject["name"] == "system:serviceaccounts" || subject["name"] == "system:authenticated"
			})
		return o.GetNamespace() == name || helmRelease(o).Namespace == name || grantsAccess && p.own[keyOf(o)] == nil ||
			p.old.appliesTo(o, p.old.get("", kindNamespace, name)) && !p.comesWithParameters(o)
	})
}

// comesWithParameters reports whether an admission policy's binding was imported with the namespace of its parameters.
func (p *importPlanner) comesWithParameters(binding *object) bool {
	home := text(binding, "spec", "paramRef", "namespace")
	return home != "" && !isSystemNamespace(home) && p.isImported(home)
}

// isImported reports whether this import or an earlier one copies a namespace.
func (p *importPlanner) isImported(namespace string) bool {
	key := objectKey{Ref: Ref{kindNamespace, namespace}}
	return p.selects(namespace) && !slices.ContainsFunc(p.Exclude, key.matches) || importState(p.own[key]) != ""
}

// warnOfUnmetNeeds adds a warning to each copied object that names one which this cluster will lack.
func (p *importPlanner) warnOfUnmetNeeds() {
	for _, plan := range p.plan.Namespaces {
		for _, s := range plan.Steps {
			if s.Action != Hold && !s.writes() {
				continue
			}
			for _, key := range p.old.references(s.saved) {
				if p.isMissing(key) {
					s.warn("it needs %s, which is not copied: import or create that too", key)
				}
			}
		}
	}
}

func (p *importPlanner) isMissing(key objectKey) bool {
	if s := p.planned[key]; s != nil && s.Action != Skip || p.own[key] != nil || slices.ContainsFunc(p.Exclude, key.matches) {
		return false
	}
	o := p.old.find(key)
	if p.isLeftOutNamespace(key.namespace) { // Its objects may not have been read.
		return !p.isImported(key.namespace)
	}
	return o != nil && !p.started[key] && !p.old.isRecreated(o)
}

// differsFrom reports whether this cluster's object lacks a value of the old one. It may have further fields, such as the
// defaults of a later release.
func differsFrom(old, own *object) bool {
	want := manifest(old)
	deleteKeys(want.Object, "metadata", "secrets", "rules", "subjects")
	deleteKeys(section(want, "spec"), "conversion", "claimRef")
	lacksSubjects := len((&Step{saved: old, live: own}).addedItems("subjects")) > 0
	return lacksSubjects || lacksRules(old, own) || !equality.Semantic.DeepDerivative(want.Object, own.Object)
}

func lacksRules(old, own *object) bool {
	if field(old, "rules") == nil || field(old, "aggregationRule") != nil {
		return false
	}
	if kind := refOf(old).Kind; kind != kindRole && kind != kindClusterRole {
		return !equality.Semantic.DeepDerivative(field(old, "rules"), field(own, "rules"))
	}
	var want, have rbacv1.ClusterRole
	if runtime.DefaultUnstructuredConverter.FromUnstructured(old.Object, &want) != nil ||
		runtime.DefaultUnstructuredConverter.FromUnstructured(own.Object, &have) != nil {
		return true
	}
	covers, _ := rbacvalidation.Covers(have.Rules, want.Rules)
	return !covers
}
