package action

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/schedule"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

var workloadPathsByName = map[string]string{"web": driver.AppsPath + "/deployments/web", "ledger": driver.AppsPath + "/statefulsets/ledger"}

func (r *Runner) restartWorkload(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryPatch(ctx, workloadPathsByName[step.Argument],
		fmt.Sprintf(`{"spec": {"template": {"metadata": {"annotations": {"restarted": "%d"}}}}}`, time.Now().UnixNano()))
}

// scaleDown leaves two replicas, so that the web Service survives the loss of one more pod.
func (r *Runner) scaleDown(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryPatch(ctx, workloadPathsByName[step.Argument], `{"spec": {"replicas": 2}}`)
}

func (r *Runner) scaleUp(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryApply(ctx, workload.Manifest(r.driver, step.Argument))
}

// forceDelete removes the ledger pods of a host from the API while their processes still run.
func (r *Runner) forceDelete(ctx context.Context, step schedule.Step) error {
	pods := metav1.ListOptions{LabelSelector: "app=ledger", FieldSelector: "spec.nodeName=" + r.driver.Host(step.Host)}
	return driver.Retry(ctx, func(ctx context.Context) error {
		return r.driver.API.CoreV1().Pods(driver.Namespace).DeleteCollection(ctx, *metav1.NewDeleteOptions(0), pods)
	})
}

// drain evicts the pods of a node. It does not wait for them to end, because an accident may have hit the node.
func (r *Runner) drain(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryKubectl(ctx, "drain", r.driver.Host(step.Host), "--ignore-daemonsets", "--force", "--skip-wait-for-delete-timeout=1", "--timeout=2m")
}

func (r *Runner) uncordon(ctx context.Context, step schedule.Step) error {
	return r.driver.Uncordon(ctx, step.Host)
}

// createHighPriorityPod creates a pod that fits only where a filler pod gives way, and waits until it is scheduled.
func (r *Runner) createHighPriorityPod(ctx context.Context, _ schedule.Step) error {
	return driver.Retry(ctx, func(ctx context.Context) error {
		// The pod is applied in every attempt, because a restore or a drain may remove it.
		if err := r.driver.Apply(ctx, workload.Manifest(r.driver, "urgent")); err != nil {
			return err
		}
		pods, err := r.driver.API.CoreV1().Pods(driver.Namespace).List(ctx, metav1.ListOptions{})
		if err != nil {
			return err
		}
		return checkPreemption(pods.Items)
	})
}

// checkPreemption returns nil if the urgent pod has a node without a filler pod. Both ask for more than half of the two
// CPUs that test/fleet/noded.yaml gives each node.
func checkPreemption(pods []corev1.Pod) error {
	i := slices.IndexFunc(pods, func(p corev1.Pod) bool { return p.Name == "urgent" && p.Spec.NodeName != "" })
	if i < 0 {
		return errors.New("pod urgent is not scheduled")
	}
	// The pod of an earlier step proves nothing, and a filler pod may rightly have taken its place.
	if pods[i].DeletionTimestamp != nil {
		return errors.New("an earlier pod urgent is still terminating")
	}
	for _, p := range pods {
		finished := p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed
		if p.Labels["app"] == "filler" && p.Spec.NodeName == pods[i].Spec.NodeName && p.DeletionTimestamp == nil && !finished {
			return fmt.Errorf("%w: pod urgent was scheduled beside pod %s, which it had to preempt", driver.ErrFinal, p.Name)
		}
	}
	return nil
}

func (r *Runner) deleteHighPriorityPod(ctx context.Context, _ schedule.Step) error {
	return r.driver.RetryDelete(ctx, workload.HighPriorityPodPath)
}

// growVolume adds 16 MiB to a ledger PVC. There are as many as hosts, so the step's host number selects one.
func (r *Runner) growVolume(ctx context.Context, step schedule.Step) error {
	claims := r.driver.API.CoreV1().PersistentVolumeClaims(driver.Namespace)
	return driver.Retry(ctx, func(ctx context.Context) error {
		claim, err := claims.Get(ctx, fmt.Sprintf("data-ledger-%d", step.Host-1), metav1.GetOptions{})
		if err != nil {
			return err
		}
		size := claim.Spec.Resources.Requests[corev1.ResourceStorage]
		size.Add(resource.MustParse("16Mi"))
		claim.Spec.Resources.Requests[corev1.ResourceStorage] = size
		_, err = claims.Update(ctx, claim, metav1.UpdateOptions{})
		return err
	})
}

var serviceEdits = map[string]string{
	"local":    `{"spec": {"externalTrafficPolicy": "Local"}}`,
	"affinity": `{"spec": {"sessionAffinity": "ClientIP"}}`,
	"port":     `{"spec": {"ports": [{"name": "http", "port": 80, "targetPort": 8080}, {"name": "extra", "port": 81, "targetPort": 8080}]}}`,
}

func (r *Runner) editService(ctx context.Context, step schedule.Step) error {
	return r.driver.RetryPatch(ctx, driver.CorePath+"/services/web", serviceEdits[step.Argument])
}

func (r *Runner) revertService(ctx context.Context, _ schedule.Step) error {
	return r.driver.RetryPatch(ctx, driver.CorePath+"/services/web",
		`{"spec": {"externalTrafficPolicy": "Cluster", "sessionAffinity": "None", "ports": [{"name": "http", "port": 80, "targetPort": 8080}]}}`)
}

// editManifest writes a new version of a manifest file on a peer, and waits until the cluster has applied it.
func (r *Runner) editManifest(ctx context.Context, step schedule.Step) error {
	name, version := fmt.Sprintf("settings-%d", step.Host), fmt.Sprint(time.Now().UnixNano())
	script := fmt.Sprintf(`cd %[1]s/applications
echo '{"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "%[2]s", "namespace": "%[3]s", "labels": {"version": "%[4]s"}}}' >.%[2]s
mv .%[2]s %[2]s.json`, driver.StateDir, name, workload.ApplicationNamespace, version)
	if err := r.driver.RetryShell(ctx, step.Host, script); err != nil {
		return err
	}
	return driver.Retry(ctx, func(ctx context.Context) error {
		secret, err := r.driver.API.CoreV1().Secrets(workload.ApplicationNamespace).Get(ctx, name, metav1.GetOptions{})
		if err == nil && secret.Labels["version"] != version {
			err = fmt.Errorf("secret %s has version %s, want %s", name, secret.Labels["version"], version)
		}
		return err
	})
}

// installApplication upgrades or rolls back the packaged application.
func (r *Runner) installApplication(ctx context.Context, step schedule.Step) error {
	return workload.InstallApplication(ctx, r.driver, step.Host, step.Argument)
}
