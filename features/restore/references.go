package restore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

// A requirement names a cluster-scoped object, without which a restored object does not work.
type requirement struct {
	Ref
	// effect says what happens without it. If it is empty, the restored object cannot exist at all.
	effect string
}

// podTemplate returns the pod that an object is or describes, or an empty object. It shares the object's maps.
func podTemplate(o *object) *object {
	switch kind := refOf(o).Kind; {
	case kind == kindPod:
		return o
	case kind == kindCronJob:
		return &object{Object: section(o, "spec", "jobTemplate", "spec", "template")}
	case slices.Contains(adopterKinds[kindPod], kind), kind == kindDeployment:
		return &object{Object: section(o, "spec", "template")}
	}
	return &object{}
}

func (s *Step) requirements() []requirement {
	o := s.content()
	var found []requirement
	add := func(kind, name, effect string) {
		if name != "" {
			found = append(found, requirement{Ref{kind, name}, effect})
		}
	}
	pod, withoutClass := podTemplate(o), "its pods are rejected"
	if s.Kind == kindPod {
		withoutClass = ""
		add("Node", text(pod, "spec", "nodeName"), "")
	}
	add("PriorityClass.scheduling.k8s.io", text(pod, "spec", "priorityClassName"), withoutClass)
	add("RuntimeClass.node.k8s.io", text(pod, "spec", "runtimeClassName"), withoutClass)
	switch {
	case s.Kind == kindClaim && s.Action == Create && volumeName(o) == "":
		add("StorageClass.storage.k8s.io", text(o, "spec", "storageClassName"), "it gets no new volume")
		add("VolumeAttributesClass.storage.k8s.io", text(o, "spec", "volumeAttributesClassName"), "it gets no new volume")
	case s.Kind == "Ingress.networking.k8s.io":
		add("IngressClass.networking.k8s.io", text(o, "spec", "ingressClassName"), "it may get no traffic")
	case s.Kind == "RoleBinding.rbac.authorization.k8s.io" && text(o, "roleRef", "kind") == "ClusterRole":
		add("ClusterRole.rbac.authorization.k8s.io", text(o, "roleRef", "name"), "it grants nothing")
	}
	for _, request := range slices.Concat(items(o, "spec", "devices", "requests"), items(o, "spec", "spec", "devices", "requests")) {
		if strings.HasSuffix(s.Kind, ".resource.k8s.io") {
			add("DeviceClass.resource.k8s.io", text(&object{Object: request}, "exactly", "deviceClassName"), "no device is allocated")
		}
	}
	return found
}

// checkReferences names the cluster-scoped objects that the restored ones need, and that are missing.
func (c *Cluster) checkReferences(ctx context.Context, plan *Plan) error {
	isMissing := map[Ref]bool{}
	for _, s := range plan.Steps {
		if !s.writes() {
			continue
		}
		for _, r := range s.requirements() {
			if _, known := isMissing[r.Ref]; !known {
				var err error
				if isMissing[r.Ref], err = c.lacks(ctx, r.Ref); err != nil {
					return fmt.Errorf("check that %q exists, which %q needs: %w", r.Ref, s.Ref, err)
				}
			}
			switch {
			case !isMissing[r.Ref]:
			case r.effect == "":
				s.cancel("it needs %s, which is missing: create that, and run the restore again", r.Ref)
			default:
				s.warn("%s while %s is missing: create that", r.effect, r.Ref)
			}
		}
	}
	return nil
}

func (c *Cluster) lacks(ctx context.Context, ref Ref) (bool, error) {
	client, err := c.resource(schema.ParseGroupKind(ref.Kind).WithVersion("v1"), "")
	if meta.IsNoMatchError(err) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	_, err = client.Get(ctx, ref.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return true, nil
	}
	return false, err
}

// checkPodAccount covers the ServiceAccount of a pod or a workload, which admission reads when a pod is created.
func checkPodAccount(p *planner, s *Step) {
	pod := podTemplate(s.saved)
	ref := Ref{kindAccount, text(pod, "spec", "serviceAccountName")}
	switch account := p.result(ref); {
	case ref.Name == "", account == nil && ref.Name == "default":
	case account == nil && s.Kind == kindPod:
		s.cancel("it needs %s, which is missing: create that, and run the restore again", ref)
	case account == nil:
		s.warn("its pods are rejected while %s is missing: create that", ref)
	case s.Kind == kindPod && field(pod, "spec", "imagePullSecrets") == nil && field(account, "imagePullSecrets") != nil:
		s.note("it gets the spec.imagePullSecrets of %s", ref)
	}
}
