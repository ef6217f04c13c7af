package observe

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/driver"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/history"
	"github.com/tripod-cluster/tripod/test/suites/chaos/internal/workload"
)

// deletionCheckedCollections are the collections in which only a request may delete an object. Nodes, PersistentVolumes, PVCs,
// Services and the client pods are protected too.
var deletionCheckedCollections = []string{
	"/api/v1/namespaces",
	"/api/v1/namespaces/" + workload.ApplicationNamespace + "/secrets",
	"/apis/apps/v1/deployments",
	"/apis/apps/v1/statefulsets",
	"/apis/apps/v1/daemonsets",
	"/apis/networking.k8s.io/v1/networkpolicies",
}

// NodeKeys returns the keys of the protected objects that go when a Node is deleted.
func NodeKeys(node string) []string { return []string{"Node/" + node, clientPodKey(node)} }

func clientPodKey(node string) string { return "the client pod on " + node }

// apiSample collects a history.APISample.
type apiSample struct {
	history.APISample
	nodeByPVC         map[string]string // PVC name to the node of its volume
	awaitsVolumeByPVC map[string]bool
}

func (o *Observer) sampleAPI(ctx context.Context) error {
	began := time.Now()
	s := apiSample{nodeByPVC: map[string]string{}, awaitsVolumeByPVC: map[string]bool{}}
	for _, add := range []func(context.Context, *driver.Driver) error{s.addVolumes, s.addClaims, s.addPods, s.addNodes, s.addServices, s.addDeletionCheckedCollections} {
		if err := add(ctx, o.driver); err != nil {
			return err
		}
	}
	s.Interval = history.Since(began)
	o.recorder.WithHistory(func(h *history.History) { h.APISamples = append(h.APISamples, s.APISample) })
	return nil
}

func (s *apiSample) addToDeletionCheck(key string, object metav1.ObjectMeta) {
	if object.DeletionTimestamp == nil {
		s.DeletionCheckedObjects = append(s.DeletionCheckedObjects, history.Object{Key: key, UID: string(object.UID), Created: object.CreationTimestamp.Time})
	}
}

func (s *apiSample) addVolumes(ctx context.Context, d *driver.Driver) error {
	list, err := d.API.CoreV1().PersistentVolumes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, pv := range list.Items {
		s.addToDeletionCheck("PersistentVolume/"+pv.Name, pv.ObjectMeta)
		s.HostResourceOwners = append(s.HostResourceOwners, pv.Name)
		if pv.Spec.ClaimRef != nil && pv.Spec.NodeAffinity != nil && !d.Ceph { // Every node can use a volume on Ceph.
			s.nodeByPVC[pv.Spec.ClaimRef.Name] = pv.Spec.NodeAffinity.Required.NodeSelectorTerms[0].MatchExpressions[0].Values[0]
		}
	}
	return nil
}

func (s *apiSample) addClaims(ctx context.Context, d *driver.Driver) error {
	list, err := d.API.CoreV1().PersistentVolumeClaims("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, claim := range list.Items {
		s.addToDeletionCheck("PersistentVolumeClaim/"+claim.Name, claim.ObjectMeta)
		s.awaitsVolumeByPVC[claim.Name] = claim.Spec.VolumeName != "" && claim.Status.Phase == corev1.ClaimPending
		if claim.Name == workload.RestoredName { // A volume that is being restored has no PersistentVolume yet.
			s.HostResourceOwners = append(s.HostResourceOwners, "pvc-"+string(claim.UID))
		}
	}
	return nil
}

func (s *apiSample) addPods(ctx context.Context, d *driver.Driver) error {
	list, err := d.API.CoreV1().Pods("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, p := range list.Items {
		pod := history.Pod{Name: p.Name, UID: string(p.UID), Node: p.Spec.NodeName,
			Finished: p.Status.Phase == corev1.PodSucceeded || p.Status.Phase == corev1.PodFailed,
			Workload: p.Labels["app"], Host: d.HostNumber(p.Spec.NodeName), Created: p.CreationTimestamp.Time, Terminating: p.DeletionTimestamp != nil}
		for _, condition := range p.Status.Conditions {
			if condition.Type == corev1.PodReady && condition.Status == corev1.ConditionTrue {
				pod.ReadySince = condition.LastTransitionTime.Time
			}
		}
		for _, container := range p.Status.ContainerStatuses {
			pod.Restarts += container.RestartCount
		}
		for _, container := range p.Spec.Containers {
			pod.MilliCPU += container.Resources.Requests.Cpu().MilliValue()
		}
		for _, volume := range p.Spec.Volumes {
			if volume.PersistentVolumeClaim != nil {
				pod.VolumeNode = s.nodeByPVC[volume.PersistentVolumeClaim.ClaimName]
				pod.AwaitsVolume = s.awaitsVolumeByPVC[volume.PersistentVolumeClaim.ClaimName]
			}
		}
		s.Pods = append(s.Pods, pod)
		s.HostResourceOwners = append(s.HostResourceOwners, pod.UID, p.Status.PodIP)
		// No controller has a reason to delete a DaemonSet's pod: it tolerates a lost node, and a drain skips it.
		if p.Labels["app"] == "client" && pod.Node != "" {
			s.addToDeletionCheck(clientPodKey(pod.Node), p.ObjectMeta)
		}
	}
	return nil
}

func (s *apiSample) addNodes(ctx context.Context, d *driver.Driver) error {
	list, err := d.API.CoreV1().Nodes().List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, node := range list.Items {
		s.addToDeletionCheck("Node/"+node.Name, node.ObjectMeta)
		ready := slices.ContainsFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool {
			return c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue
		})
		var taints []string
		for _, taint := range node.Spec.Taints {
			taints = append(taints, taint.ToString())
		}
		s.Nodes = append(s.Nodes, history.Node{Name: node.Name, Taints: taints, AllocatableMilliCPU: node.Status.Allocatable.Cpu().MilliValue(),
			Schedulable: ready && !node.Spec.Unschedulable && len(node.Spec.Taints) == 0})
	}
	return nil
}

func (s *apiSample) addServices(ctx context.Context, d *driver.Driver) error {
	list, err := d.API.CoreV1().Services("").List(ctx, metav1.ListOptions{})
	if err != nil {
		return err
	}
	for _, service := range list.Items {
		s.addToDeletionCheck("Service/"+service.Name, service.ObjectMeta)
		s.HostResourceOwners = append(s.HostResourceOwners, service.Spec.ClusterIP)
		for _, ingress := range service.Status.LoadBalancer.Ingress {
			s.HostResourceOwners = append(s.HostResourceOwners, ingress.IP)
		}
	}
	return nil
}

func (s *apiSample) addDeletionCheckedCollections(ctx context.Context, d *driver.Driver) error {
	for _, path := range deletionCheckedCollections {
		body, err := d.API.CoreV1().RESTClient().Get().AbsPath(path).SetHeader("Accept", "application/json").DoRaw(ctx)
		if err != nil {
			return fmt.Errorf("list %s: %w", path, err)
		}
		var list metav1.PartialObjectMetadataList
		if err := json.Unmarshal(body, &list); err != nil {
			return fmt.Errorf("decode %s: %w", path, err)
		}
		for _, item := range list.Items {
			s.addToDeletionCheck(strings.TrimSuffix(list.Kind, "List")+"/"+item.Name, item.ObjectMeta)
		}
	}
	return nil
}
