//go:build cluster

package fencing

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	v1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/features/whatif/report"
	"github.com/tripod-cluster/tripod/test/harness/testbed"
)

// defaultTolerationSeconds is how long a pod stays on an unreachable node without fencing.
const defaultTolerationSeconds = 300

func predictFailure(t *testing.T, victim testbed.Host) report.Host {
	answer, err := testbed.Decode[report.Report](nextHost(victim), "controld whatif node "+victim.Name()+" -o json")
	testbed.Must(t, err)
	if len(answer.Hosts) != 1 {
		t.Fatalf("controld whatif: got %+v, want one host", answer)
	}
	return answer.Hosts[0]
}

// checkPrediction compares what `controld whatif` said before the fault with the cluster after the failover.
func (f *failover) checkPrediction(t *testing.T, prediction report.Host) {
	if !prediction.Fenced || !prediction.Quorum.Survives {
		t.Errorf("whatif predicted %+v, but the node was fenced and the quorum survived", prediction)
	}
	remaining := podsOn(t, f.client, f.victim)
	for app, old := range f.pods {
		i := slices.IndexFunc(prediction.Pods, func(p report.Pod) bool { return p.Namespace == namespace && p.Name == old.Name })
		if i < 0 {
			t.Errorf("whatif did not mention the pod %s", old.Name)
			continue
		}
		f.checkPodPrediction(t, prediction.Pods[i], old, remaining[app].UID != old.UID)
	}

	predicted := map[string]report.Outcome{}
	for _, service := range prediction.Services {
		if service.Namespace == namespace {
			predicted[service.Name] = service.Outcome
		}
	}
	testbed.Await(t, "the Services are as whatif predicted", func() error {
		list, err := f.client.DiscoveryV1().EndpointSlices(namespace).List(t.Context(), metav1.ListOptions{})
		if err != nil {
			return err
		}
		if got := f.serviceOutcomes(list.Items); !maps.Equal(got, predicted) {
			return fmt.Errorf("got %v, want %v", got, predicted)
		}
		return nil
	})
}

func (f *failover) checkPodPrediction(t *testing.T, predicted report.Pod, old v1.Pod, deleted bool) {
	if want := predicted.Outcome == report.Moves && predicted.AfterSeconds < defaultTolerationSeconds; deleted != want {
		t.Errorf("fencing deleted %s: got %v, but whatif predicted %+v", old.Name, deleted, predicted)
	} else if deleted {
		node := waitForPod(t, f.client, old.Labels["app"], bed.Hosts()...).Spec.NodeName
		t.Logf("%s moved to %s; whatif predicted %s, or else one of %v", old.Name, node, predicted.To, predicted.Alternatives)
		if node != predicted.To && !slices.Contains(predicted.Alternatives, node) {
			t.Errorf("whatif did not predict the node of %s", old.Name)
		}
	}
}

// serviceOutcomes returns what has happened to the Services whose only pod was on the victim.
func (f *failover) serviceOutcomes(endpointSlices []discoveryv1.EndpointSlice) map[string]report.Outcome {
	outcomes := map[string]report.Outcome{}
	for _, slice := range endpointSlices {
		service := slice.Labels[discoveryv1.LabelServiceName]
		if _, affected := f.pods[service]; !affected {
			continue
		}
		outcomes[service] = report.Stops
		if slices.ContainsFunc(slice.Endpoints, func(e discoveryv1.Endpoint) bool { return e.Conditions.Ready == nil || *e.Conditions.Ready }) {
			outcomes[service] = report.Interrupted
		}
	}
	return outcomes
}
