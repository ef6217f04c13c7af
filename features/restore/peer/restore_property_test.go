package peer_test

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/util/retry"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/features/restore"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// A scenario is one case of the property: a namespace, what happens to it, and its restore.
type scenario struct {
	*cluster
	t         *rapid.T
	namespace string
}

// A restored namespace equals the saved one, up to the differences that the plan named, and the result equals the plan.
func TestProperty_RestoredNamespaceEqualsTheSavedOne(t *testing.T) {
	c := sharedCluster(t)
	for _, kind := range c.kinds {
		if isOwn := strings.HasSuffix(kind, "tripod.dev"); generators[kind] == nil && !slices.Contains(transientKinds, kind) && !isOwn {
			t.Fatalf("the API serves the kind %s: add it to generators, or to transientKinds if it is never restored", kind)
		}
	}
	property.Check(t, 8, func(t *rapid.T) {
		s := scenario{cluster: c, t: t, namespace: c.newNamespaceName()}
		t.Cleanup(s.cleanUp)
		s.populate()
		saved := s.settle(t, s.namespace)
		snapshot := s.save(t, s.namespace)
		s.changeCluster(saved)
		options := restore.Options{OnlyDeleted: chance(t, 8)}
		if chance(t, 4) {
			s.interruptRestore(snapshot, saved, options)
		}
		if chance(t, 4) {
			s.restoreUnderBan(snapshot, saved, options)
		}
		if isStopped := s.restoreAndCheck(snapshot, saved, options); isStopped {
			t.Fatalf("the restore stopped after the Namespace, although no policy of the cluster rejects an object")
		}
	})
}

// restoreUnderBan restores the namespace while a newer policy of the cluster rejects some of its objects.
func (s scenario) restoreUnderBan(snapshot *restore.State, saved contents, options restore.Options) {
	candidates := []string{"pods", "services", "deployments", "configmaps", "secrets", "persistentvolumeclaims", "resourcequotas", "widgets"}
	resources := rapid.SliceOfN(rapid.SampledFrom(candidates), 1, 3).Draw(s.t, "banned resources")
	level := rapid.SampledFrom([]string{"any", "baseline", "none", "privileged"}).Draw(s.t, "level of the ban")
	defer s.banObjects(s.t, s.namespace, level, resources...)()
	if isStopped := s.restoreAndCheck(snapshot, saved, options); !isStopped {
		return
	}
	if isStopped := s.restoreAndCheck(snapshot, saved, options); isStopped {
		s.t.Fatalf("the second restore stopped after the Namespace too, want its plan to predict the rejections")
	}
}

var classKinds = map[string]string{
	"PriorityClass.scheduling.k8s.io": "value: 5",
	"RuntimeClass.node.k8s.io":        "handler: runc",
	"StorageClass.storage.k8s.io":     "provisioner: example.com/none",
	"IngressClass.networking.k8s.io":  "spec: {controller: example.com/none}",
	"DeviceClass.resource.k8s.io":     "spec: {}",
}

// savedNames are the names of the objects in the snapshot. An object that is added later may also be called c.
var savedNames = []string{"a", "b"}

func (s scenario) object(kind, name, fields string) *object {
	mapping, err := s.mapper.RESTMapping(schema.ParseGroupKind(kind))
	must(s.t, err)
	gvk := mapping.GroupVersionKind
	return parse(s.t, "", fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {name: %s}, %s}", gvk.GroupVersion(), gvk.Kind, name, fields))
}

func (s scenario) draw(kind, name string) *object {
	g := generator{T: s.t, namespace: s.namespace, kind: kind, name: name}
	if kind == "Endpoints" { // Those with the name of a Service belong to its controller.
		name = "manual-" + name
	}
	o := s.object(kind, name, generators[kind](g))
	o.SetNamespace(s.namespace)
	o.SetLabels(map[string]string{"version": g.oneOf("1", "2")})
	if kind == "Pod" {
		o.SetLabels(map[string]string{"risky": g.oneOf("r0", "r1")})
	}
	if field(o, "type") == "kubernetes.io/service-account-token" {
		o.SetAnnotations(map[string]string{"kubernetes.io/service-account.name": "a"})
	}
	return o
}

func (s scenario) drawNamespace() *object {
	o := s.object("Namespace", s.namespace, "")
	if level := rapid.SampledFrom([]string{"baseline", "", "privileged"}).Draw(s.t, "level"); level != "" {
		o.SetLabels(map[string]string{"pod-security.kubernetes.io/enforce": level})
	}
	return o
}

// tryCreate accepts that a restriction rejects the object, or that its node port is taken.
func (s scenario) tryCreate(o *object) {
	err := retry.RetryOnConflict(retry.DefaultBackoff, func() error { return s.create(s.t, o) }) // Admission updates the quotas.
	if err != nil && strings.Contains(err.Error(), "already allocated") && len(ports(o)) > 1 {   // Only an update can share a node port.
		reduced := o.DeepCopy()
		reduced.Object["spec"].(map[string]any)["ports"] = ports(o)[:1]
		if err = s.create(s.t, reduced); err == nil {
			s.tryUpdate(o)
		}
	}
	s.t.Logf("create %v: %v", o.Object, err)
	isRefused := apierrors.IsForbidden(err) || apierrors.IsAlreadyExists(err) || apierrors.IsConflict(err)
	if err != nil && !isRefused && !strings.Contains(err.Error(), "already allocated") {
		s.t.Fatalf("the generator of %s is wrong: %v", refOf(o), err)
	}
}

func ports(service *object) []any {
	list, _ := field(service, "spec", "ports").([]any)
	return list
}

// tryUpdate changes only the labels if the API rejects the other fields.
func (s scenario) tryUpdate(o *object) {
	update := func(content func(live *object) *object) error {
		return retry.RetryOnConflict(retry.DefaultBackoff, func() error {
			live := s.get(s.t, s.namespace, refOf(o))
			if live == nil {
				return nil
			}
			next := content(live).DeepCopy()
			next.Object["metadata"] = live.Object["metadata"]
			next.SetLabels(o.GetLabels())
			_, err := s.resource(s.t, refOf(o).Kind, s.namespace).Update(s.t.Context(), next, metav1.UpdateOptions{})
			return err
		})
	}
	err := update(func(*object) *object { return o })
	if err != nil {
		err = fmt.Errorf("%w; only the labels: %v", err, update(func(live *object) *object { return live }))
	}
	s.t.Logf("update %v: %.200s", o.Object, fmt.Sprint(err))
}

func (s scenario) createNamespace(o *object) {
	must(s.t, s.create(s.t, o))
	s.settle(s.t, s.namespace)
}

// populate creates the restrictions after the other objects, so that those may violate them.
func (s scenario) populate() {
	for kind, fields := range classKinds {
		must(s.t, s.create(s.t, s.object(kind, s.namespace, fields)))
	}
	for _, name := range savedNames {
		must(s.t, s.create(s.t, s.object("PersistentVolume", s.namespace+"-"+name,
			"spec: {accessModes: [ReadWriteOnce], capacity: {storage: 3Gi}, hostPath: {path: /unused}}")))
	}
	namespace := s.object("Namespace", s.namespace, "")
	namespace.SetLabels(map[string]string{enforceLabel: "privileged"})
	s.createNamespace(namespace)
	rank := map[string]int{"ServiceAccount": -2, "Pod": -1, "LimitRange": 1, "ResourceQuota": 2}
	kinds := slices.SortedFunc(maps.Keys(generators), func(a, b string) int { return cmp.Or(rank[a]-rank[b], cmp.Compare(a, b)) })
	var created []ref
	for _, kind := range kinds {
		for _, name := range savedNames {
			isCentral := slices.Contains([]string{"Service", "Pod", "Deployment.apps"}, kind) || name == "a" && (rank[kind] != 0 || kind == "ConfigMap")
			if isCentral && chance(s.t, 4) || !isCentral && !chance(s.t, 4) {
				continue
			}
			o := s.draw(kind, name)
			if len(created) > 0 && chance(s.t, 8) {
				s.addOwner(o, rapid.SampledFrom(created).Draw(s.t, "owner"))
			}
			s.tryCreate(o)
			created = append(created, refOf(o))
		}
	}
	s.tryUpdate(s.drawNamespace())
}

func (s scenario) addOwner(o *object, owner ref) {
	if found := s.get(s.t, s.namespace, owner); found != nil && found.GetAnnotations()["kubernetes.io/service-account.name"] == "" {
		isController := slices.Contains([]string{"ConfigMap", "Secret", "Service"}, refOf(o).Kind)
		o.SetOwnerReferences([]metav1.OwnerReference{{
			APIVersion: found.GetAPIVersion(), Kind: found.GetKind(), Name: owner.Name, UID: found.GetUID(), Controller: &isController,
		}})
	}
}

// isUsers reports whether a generator has made the object, and not a controller.
func isUsers(o *object) bool {
	r := refOf(o)
	name := strings.TrimPrefix(r.Name, "manual-")
	return r.Kind == "Namespace" || (slices.Contains(savedNames, name) || name == "c") && (r.Kind != "Endpoints" || name != r.Name)
}

func (all contents) usersRefs() []ref {
	refs := slices.DeleteFunc(slices.Collect(maps.Keys(all)), func(r ref) bool { return !isUsers(all[r]) })
	slices.SortFunc(refs, func(a, b ref) int { return cmp.Compare(a.String(), b.String()) })
	return refs
}

func (s scenario) changeCluster(saved contents) {
	if self := (ref{Kind: "Namespace", Name: s.namespace}); chance(s.t, 2) {
		s.t.Logf("delete %s", self)
		s.delete(s.t, "", self, metav1.DeletePropagationBackground)
		s.awaitGone(s.t, "", self)
		if chance(s.t, 4) {
			s.createNamespace(s.drawNamespace())
			s.addObjects()
		}
	} else {
		for _, r := range saved.usersRefs() {
			s.changeObject(r)
		}
		s.addObjects()
	}
	s.settle(s.t, s.namespace)
	s.takeAddresses(saved)
	for _, kind := range slices.Sorted(maps.Keys(classKinds)) {
		if chance(s.t, 4) {
			s.t.Logf("delete the %s", kind)
			s.delete(s.t, "", ref{Kind: kind, Name: s.namespace}, metav1.DeletePropagationBackground)
		}
	}
}

func (s scenario) changeObject(r ref) {
	switch name := strings.TrimPrefix(r.Name, "manual-"); {
	case r.Kind == "Namespace":
		s.tryUpdate(s.drawNamespace())
	case chance(s.t, 4):
	case chance(s.t, 2):
		s.tryUpdate(s.draw(r.Kind, name))
	default:
		policy := metav1.DeletePropagationBackground
		if chance(s.t, 8) {
			policy = metav1.DeletePropagationOrphan
		}
		s.t.Logf("delete %s with the policy %s", r, policy)
		s.delete(s.t, s.namespace, r, policy)
		if chance(s.t, 4) {
			s.awaitGone(s.t, s.namespace, r)
			s.tryCreate(s.draw(r.Kind, name))
		}
	}
}

func (s scenario) addObjects() {
	for _, kind := range []string{"ConfigMap", "Secret", "Service", "Pod", "Deployment.apps", "LimitRange", "ResourceQuota"} {
		if chance(s.t, 4) {
			s.tryCreate(s.draw(kind, "c"))
		}
	}
}

// takeAddresses gives some of the saved cluster IPs and node ports to Services in another namespace, if they are free.
func (s scenario) takeAddresses(saved contents) {
	for _, name := range savedNames {
		service := saved[ref{Kind: "Service", Name: name}]
		var specs []string
		addresses, _ := field(service, "spec", "clusterIPs").([]any)
		for _, address := range addresses {
			specs = append(specs, fmt.Sprintf("clusterIP: '%s', ports: [{port: 80}]", address))
		}
		wanted := []any{field(service, "spec", "healthCheckNodePort")}
		for _, port := range ports(service) {
			wanted = append(wanted, port.(map[string]any)["nodePort"])
		}
		for _, port := range wanted {
			if port != nil {
				specs = append(specs, fmt.Sprintf("type: NodePort, ports: [{port: 80, nodePort: %d}]", port))
			}
		}
		for i, spec := range specs {
			if chance(s.t, 2) {
				taker := s.object("Service", fmt.Sprint(name, i), "spec: {"+spec+"}")
				taker.SetNamespace("other")
				s.tryCreate(taker)
			}
		}
	}
}

// interruptRestore ends a restore after some of its steps, like an operator's Ctrl-C. The restore undoes nothing then, so
// a kill leaves the same state.
func (s scenario) interruptRestore(snapshot *restore.State, saved contents, options restore.Options) {
	remaining := rapid.IntRange(1, 25).Draw(s.t, "steps before the interrupt")
	o := outcome{saved: saved, before: s.settle(s.t, s.namespace)}
	api, plan, err := s.plan(s.t, snapshot, options)
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	err = api.Apply(ctx, plan, func(*restore.Step, bool) {
		if remaining--; remaining == 0 {
			cancel()
		}
	})
	s.t.Logf("the first restore ended with: %v", err)
	o.after = s.settle(s.t, s.namespace)
	s.report(o.checkNothingIsLoosened(plan))
}

// cleanUp frees the node ports at once. The rest goes in the background.
func (s scenario) cleanUp() {
	for _, namespace := range []string{s.namespace, "other"} {
		must(s.t, s.resource(s.t, "Service", namespace).DeleteCollection(context.Background(), metav1.DeleteOptions{}, metav1.ListOptions{}))
	}
	refs := []ref{{Kind: "Namespace", Name: s.namespace}}
	for kind := range classKinds {
		refs = append(refs, ref{Kind: kind, Name: s.namespace})
	}
	for _, name := range savedNames {
		refs = append(refs, ref{Kind: "PersistentVolume", Name: s.namespace + "-" + name})
	}
	for _, r := range refs {
		s.delete(s.t, "", r, metav1.DeletePropagationBackground)
	}
}
