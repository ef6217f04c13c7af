package application

import (
	"cmp"
	"fmt"
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
)

func isNamespaceNamed(name string) func(object) bool {
	return func(o object) bool {
		return o.GetAPIVersion() == "v1" && o.GetKind() == "Namespace" && o.GetName() == name
	}
}

// declarePrivileges exempts the recipe's Namespace from Pod Security if the recipe asks for that. objects has that Namespace.
func (r Recipe) declarePrivileges(objects []object) error {
	i := slices.IndexFunc(objects, isNamespaceNamed(r.Namespace))
	if !r.Privileged || i < 0 {
		return nil
	}
	labels := objects[i].GetLabels()
	if level := labels[podsecurity.EnforceLabel]; level != "" && level != podsecurity.Privileged {
		return fmt.Errorf("the source gives namespace %s the Pod Security level %s: change that label, or omit --privileged", r.Namespace, level)
	}
	if labels == nil {
		labels = map[string]string{}
	}
	labels[podsecurity.EnforceLabel] = podsecurity.Privileged
	objects[i].SetLabels(labels)
	return nil
}

// printUndeclaredPrivileges names, for each namespace, a workload whose pods a site with the default settings rejects.
func (r Recipe) printUndeclaredPrivileges(objects []object) {
	settled := map[string]bool{metav1.NamespaceSystem: true}
	for _, o := range objects {
		if isNamespaceNamed(o.GetName())(o) && podsecurity.IsExempt(o) {
			settled[o.GetName()] = true
		}
	}
	for _, o := range objects {
		namespace := cmp.Or(o.GetNamespace(), metav1.NamespaceDefault)
		if violation := podsecurity.ManifestViolation(o); violation != "" && !settled[namespace] {
			settled[namespace] = true
			r.printNotice("Pod Security will reject the pods of %s (%s), unless namespace %s is exempt: "+
				"give the application a namespace of its own with --namespace, and add --privileged", kindAndName(o), violation, namespace)
		}
	}
}
