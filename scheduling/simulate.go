package scheduling

import (
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/internal/kube/deviceresources"
	"github.com/tripod-cluster/tripod/internal/kube/podtable"
	"github.com/tripod-cluster/tripod/scheduling/simulation"
)

// Simulate returns a private copy of the cluster with this scheduler's profiles. Pods that are being bound count on
// their nodes. Config.Informers must also run the DaemonSet and Job informers, as it does for the controllers.
func (s *Scheduler) Simulate() (*simulation.Simulation, error) {
	core, daemonSets := s.cfg.Informers.Core().V1(), s.cfg.Informers.Apps().V1().DaemonSets()
	if s.Health() != nil || !daemonSets.Informer().HasSynced() || !s.cfg.Informers.Batch().V1().Jobs().Informer().HasSynced() {
		return nil, simulation.ErrNotReady
	}
	all := labels.Everything()
	state := simulation.State{
		Namespaces: listed(core.Namespaces().Lister().List(all)), Nodes: listed(core.Nodes().Lister().List(all)),
		Rows: listed(podtable.NewLister(core.Pods().Informer()).List(all)), KeepWholePods: !s.usesPodTable,
		DaemonSets: listed(daemonSets.Lister().List(all)),
		Budgets:    s.objects.Budgets(), Objects: s.objects, Profiles: s.cfg.Profiles, ControllerOf: s.controllerOf,
		Services: listed(s.objects.services.List(all)), DisruptionBudgets: listed(s.objects.budgets.List(all)),
	}
	s.addAssumptions(&state)
	return simulation.New(state), nil
}

// addAssumptions adds the decisions that the API does not show yet.
func (s *Scheduler) addAssumptions(state *simulation.State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state.Held = simulation.CopyHeld(s.objects.Held())
	for i, pod := range state.Rows {
		if pod.NodeName != "" {
			continue
		}
		if counted, node := s.cluster.Lookup(pod.UID); node != nil {
			bound := *pod.Pod()
			bound.Spec.NodeName = node.Name
			deviceresources.Copy(&bound.Status, &counted.Whole().Status)
			state.Rows[i] = podtable.FromPod(&bound)
		}
	}
}

func (s *Scheduler) controllerOf(pod *corev1.Pod) (controller metav1.Object) {
	owner := metav1.GetControllerOfNoCopy(pod)
	if owner == nil {
		return nil
	}
	var err error
	switch owner.Kind {
	case "ReplicaSet":
		controller, err = s.objects.replicaSets.ReplicaSets(pod.Namespace).Get(owner.Name)
	case "StatefulSet":
		controller, err = s.objects.statefulSets.StatefulSets(pod.Namespace).Get(owner.Name)
	case "ReplicationController":
		controller, err = s.objects.controllers.ReplicationControllers(pod.Namespace).Get(owner.Name)
	case "Job":
		controller, err = s.cfg.Informers.Batch().V1().Jobs().Lister().Jobs(pod.Namespace).Get(owner.Name)
	}
	if err != nil || controller == nil || controller.GetUID() != owner.UID {
		return nil
	}
	return controller
}
