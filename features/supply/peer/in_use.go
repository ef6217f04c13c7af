package peer

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/features/supply"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
)

// artifactsInUse returns the artifacts that garbage collection must keep: the images of pods, pod templates and applications,
// the charts of Helm releases, and the packages of hosts.
func (s *Server) artifactsInUse(ctx context.Context) (supply.Needs, error) {
	kube, _, pods, err := s.API.CachedNodesAndPods()
	if err != nil {
		return nil, err
	}
	needs := supply.Needs{}
	if err := s.Consumers.AddApplicationNeeds(ctx, needs); err != nil {
		return nil, err
	}
	if err := addWorkloadImages(ctx, kube, pods, needs); err != nil {
		return nil, err
	}
	catalog, err := s.Supply.Catalog()
	if err != nil {
		return nil, err
	}
	return needs, errors.Join(s.Consumers.AddUpgradeNeeds(ctx, needs), addDeployedCharts(ctx, kube, catalog, s.Supply.Shelf, needs))
}

// addWorkloadImages adds what pods and pod templates need. It fails unless it has read all of them.
func addWorkloadImages(ctx context.Context, kube kubernetes.Interface, pods []*podtable.Row, needs supply.Needs) error {
	visit := func(kind string, o metav1.Object, spec *v1.PodSpec) {
		images := podSpecImages(spec)
		if kind != "pod" { // pods are numerous and only repeat their templates
			images = append(images, imagesInArgsAndEnv(spec)...)
		}
		for _, image := range images {
			needs.Image(image, fmt.Sprintf("%s %s/%s", kind, o.GetNamespace(), o.GetName()))
		}
	}
	revisions, err := kube.AppsV1().ControllerRevisions("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, r := range revisions.Items { // the earlier templates of StatefulSets and DaemonSets
		var revision struct {
			Spec struct{ Template v1.PodTemplateSpec }
		}
		_ = json.Unmarshal(r.Data.Raw, &revision) // revisions of other controllers have no pod template
		visit("controllerrevision", &r, &revision.Spec.Template.Spec)
	}
	err = visitPodTemplates(ctx, kube, "", func(kind string, o metav1.Object, t *v1.PodTemplateSpec) { visit(kind, o, &t.Spec) })
	for _, row := range pods {
		pod := row.Partial()
		visit("pod", pod, &pod.Spec)
		for _, all := range [][]v1.ContainerStatus{pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses, pod.Status.EphemeralContainerStatuses} {
			for _, s := range all {
				needs.Image(s.ImageID, "pod "+pod.Namespace+"/"+pod.Name)
			}
		}
	}
	return err
}

func podSpecImages(spec *v1.PodSpec) (images []string) {
	for _, all := range [][]v1.Container{spec.InitContainers, spec.Containers} {
		for i := range all {
			images = append(images, all[i].Image)
		}
	}
	for i := range spec.EphemeralContainers {
		images = append(images, spec.EphemeralContainers[i].Image)
	}
	for _, v := range spec.Volumes {
		if v.Image != nil {
			images = append(images, v.Image.Reference)
		}
	}
	return images
}

// imagesInArgsAndEnv returns the words in arguments and environment variables that may be images. Kubernetes operators are
// configured this way with the images that they will run later.
func imagesInArgsAndEnv(spec *v1.PodSpec) (images []string) {
	for _, c := range slices.Concat(spec.InitContainers, spec.Containers) {
		words := slices.Concat(c.Command, c.Args)
		for _, e := range c.Env {
			words = append(words, e.Value)
		}
		images = append(images, supply.ImageReferences(strings.Join(words, " "))...)
	}
	return images
}

// visitPodTemplates calls visit for the pod template of every workload in a namespace, or in all for "". This includes
// ReplicaSets without pods, because `kubectl rollout undo` returns to them.
func visitPodTemplates(ctx context.Context, kube kubernetes.Interface, namespace string, visit func(kind string, o metav1.Object, template *v1.PodTemplateSpec)) error {
	all, apps := metav1.ListOptions{}, kube.AppsV1()
	deployments, err1 := apps.Deployments(namespace).List(ctx, all)
	replicaSets, err2 := apps.ReplicaSets(namespace).List(ctx, all)
	statefulSets, err3 := apps.StatefulSets(namespace).List(ctx, all)
	daemonSets, err4 := apps.DaemonSets(namespace).List(ctx, all)
	jobs, err5 := kube.BatchV1().Jobs(namespace).List(ctx, all)
	cronJobs, err6 := kube.BatchV1().CronJobs(namespace).List(ctx, all)
	controllers, err7 := kube.CoreV1().ReplicationControllers(namespace).List(ctx, all)
	podTemplates, err8 := kube.CoreV1().PodTemplates(namespace).List(ctx, all)
	if err := errors.Join(err1, err2, err3, err4, err5, err6, err7, err8); err != nil {
		return fmt.Errorf("list workloads: %w", err)
	}
	for _, o := range replicaSets.Items {
		visit("replicaset", &o, &o.Spec.Template)
	}
	for _, o := range deployments.Items {
		visit("deployment", &o, &o.Spec.Template)
	}
	for _, o := range statefulSets.Items {
		visit("statefulset", &o, &o.Spec.Template)
	}
	for _, o := range daemonSets.Items {
		visit("daemonset", &o, &o.Spec.Template)
	}
	for _, o := range jobs.Items {
		visit("job", &o, &o.Spec.Template)
	}
	for _, o := range cronJobs.Items {
		visit("cronjob", &o, &o.Spec.JobTemplate.Spec.Template)
	}
	for _, o := range podTemplates.Items {
		visit("podtemplate", &o, &o.Template)
	}
	for _, o := range controllers.Items {
		if o.Spec.Template != nil {
			visit("replicationcontroller", &o, o.Spec.Template)
		}
	}
	return nil
}
