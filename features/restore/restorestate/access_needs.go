package restorestate

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apiserver/pkg/authentication/serviceaccount"
	podutil "k8s.io/kubernetes/pkg/api/v1/pod"

	"github.com/tripod-cluster/tripod/store"
)

// workload is a template, or a pod, that is meant to keep running.
type workload struct {
	// name is the same for the pods of one controller.
	name, namespace string
	spec            *corev1.PodSpec
	// isBare is set for a pod without a controller, and isReplica for a pod whose template is a workload too.
	isBare, isReplica bool
}

func (w workload) account() string {
	return serviceaccount.MakeUsername(w.namespace, cmp.Or(w.spec.ServiceAccountName, "default"))
}

// version differs if a workload has other images or another ServiceAccount.
func (w workload) version() string {
	version := w.name + " " + w.account()
	for _, container := range slices.Concat(w.spec.InitContainers, w.spec.Containers) {
		version += " " + container.Image
	}
	return version
}

// findNeeds finds the ServiceAccounts and Secrets that restored workloads need. A workload that still exists with the
// same images has run without the revoked grants, or was meant to lose them. A pod without a controller that has ended,
// such as one for debugging, needs nothing.
func (a *accessAmender) findNeeds(ctx context.Context) error {
	old, oldErr := a.lastingWorkloads(ctx, a.restored)
	latest, latestErr := a.lastingWorkloads(ctx, a.replaced)
	names, versions := map[string]bool{}, map[string]bool{}
	for _, w := range latest {
		if !w.isReplica {
			names[w.name], versions[w.version()] = true, true
		}
	}
	for _, w := range old {
		if w.isBare && !names[w.name] {
			continue
		}
		if !w.isReplica && !versions[w.version()] && latestErr == nil {
			a.restoredAccounts[w.account()] = true
		}
		podutil.VisitPodSecretNames(&corev1.Pod{Spec: *w.spec}, func(name string) bool {
			a.usedSecrets[w.namespace+"/"+name] = true
			return true
		})
	}
	return errors.Join(oldErr, latestErr)
}

// lastingWorkloads omits Jobs and their pods, because their end is not a loss.
func (a *accessAmender) lastingWorkloads(ctx context.Context, s *store.Store) ([]workload, error) {
	var all []workload
	templates, err := a.podTemplates(ctx, s)
	for _, t := range templates {
		if t.kind != "Job" {
			all = append(all, workload{name: t.kind + " " + t.Namespace + "/" + t.Name, namespace: t.Namespace, spec: t.spec})
		}
	}
	podErr := forEachObject(ctx, a.storageCodec, s, podResource, func(_ *mvccpb.KeyValue, pod *corev1.Pod) error {
		isBare := metav1.GetControllerOf(pod) == nil
		if !podFinished(pod) && pod.DeletionTimestamp == nil && batchController(pod, "Job") == "" {
			all = append(all, workload{workloadName(pod), pod.Namespace, &pod.Spec, isBare, hasTemplate(pod)})
		}
		return nil
	})
	return all, errors.Join(err, podErr)
}
