package peer

import (
	"context"
	"fmt"
	"slices"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/api/security/podsecurity"
	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// checkPush fails with supply.ErrProtected if a push would choose what a privileged workload runs. That includes a tag
// that the supply lacks, because nodes ask the supply before the image's own registry.
func (s *Server) checkPush(ctx context.Context, c *supply.Catalog, pushed supply.Item) error {
	if !c.Changes(pushed) {
		return nil
	}
	// 0.2.0 did not record whether root added an unsigned image, as it does for each application.
	if slices.ContainsFunc(c.ReplacedBy(pushed), func(old supply.Item) bool { return old.Source == "" }) {
		needs := supply.Needs{}
		if err := s.Consumers.AddApplicationNeeds(ctx, needs); err != nil {
			return err
		}
		if application := needs[pushed.Name]; application != "" {
			return supply.ProtectedError(pushed.Name, "the "+application+" uses it")
		}
	}
	kube, _, pods, err := s.API.CachedNodesAndPods()
	if err != nil {
		return err
	}
	user, err := findPrivilegedUser(ctx, kube, pods, pushed.Name)
	if err != nil || user == "" {
		return err
	}
	return supply.ProtectedError(pushed.Name, "the privileged "+user+" runs it")
}

// findPrivilegedUser names a privileged pod or workload that has an image, or returns "". Everything in kube-system counts,
// because its ServiceAccounts have wide rights. Templates count only where Pod Security admits their pods, so that a user
// who cannot run a privileged pod cannot block a tag either.
func findPrivilegedUser(ctx context.Context, kube kubernetes.Interface, pods []*podtable.Row, image string) (user string, err error) {
	isImage := map[string]bool{} // Parsing a name is slow, and most pods share theirs.
	hasImage := func(spec *v1.PodSpec) bool {
		return slices.ContainsFunc(podSpecImages(spec), func(name string) bool {
			if _, known := isImage[name]; !known {
				needs := supply.Needs{}
				needs.Image(name, "it")
				isImage[name] = needs[image] != ""
			}
			return isImage[name]
		})
	}
	inspect := func(kind string, o metav1.Object, template *v1.PodTemplateSpec) {
		if user == "" && hasImage(&template.Spec) &&
			(o.GetNamespace() == metav1.NamespaceSystem || podsecurity.BaselineViolation(&template.ObjectMeta, &template.Spec) != "") {
			user = fmt.Sprintf("%s %s/%s", kind, o.GetNamespace(), o.GetName())
		}
	}
	for _, row := range pods {
		if user == "" && !row.Terminal() && hasImage(&row.Partial().Spec) {
			pod := row.Pod()
			inspect("pod", pod, &v1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec})
		}
	}
	namespaces, err := kube.CoreV1().Namespaces().List(ctx, metav1.ListOptions{})
	if err != nil {
		return "", fmt.Errorf("list namespaces: %w", err)
	}
	for _, namespace := range namespaces.Items {
		if user == "" && (namespace.Name == metav1.NamespaceSystem || podsecurity.IsExempt(&namespace)) {
			if err := visitPodTemplates(ctx, kube, namespace.Name, inspect); err != nil {
				return "", err
			}
		}
	}
	return user, nil
}
