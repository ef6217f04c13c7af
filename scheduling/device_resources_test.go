package scheduling

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	corev1 "k8s.io/api/core/v1"
	resourcev1 "k8s.io/api/resource/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	k8stesting "k8s.io/client-go/testing"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/internal/kube/deviceresources"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/plugin"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

func countingDevices() *profile.Config {
	return profile.Default().WithGates(plugin.Gates{NodeAllocatableResources: true})
}

// cpuDevices publishes more devices than a test uses, each of which stands for some CPUs.
func cpuDevices(node string, cpus int64) *resourcev1.ResourceSlice {
	s := devicesOf(node, 10)
	for i := range s.Spec.Devices {
		s.Spec.Devices[i].NodeAllocatableResources = map[corev1.ResourceName]resourcev1.NodeAllocatableResource{
			"cpu": {Mapping: &resourcev1.NodeAllocatableMapping{DeviceMultiplier: resource.NewQuantity(cpus, resource.DecimalSI)}},
		}
	}
	return s
}

func TestDeviceResources_PodWaitsForRoomOrPreempts(t *testing.T) {
	for _, priority := range []int32{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			r := startWith(t, countingDevices(), schedtest.Node("a", "4", "8Gi"), gpus(""), cpuDevices("a", 2), deviceClaim("claim", 1),
				schedtest.Pod("other", "2", "", schedtest.On("a")), schedtest.Pod("p", "1", "", claiming("claim"), withPriority(priority)))
			if priority == 0 {
				r.wantPodOnNode(t, "p", "")
				r.removePod(t, "other")
			}
			r.wantPodOnNode(t, "p", "a")
			if got := len(r.pods(t)); got != 1 {
				t.Errorf("priority %d: got %d pods, want 1", priority, got)
			}
			if got := cluster.OfPod(r.pod(t, "p")).MilliCPU; got != 3000 {
				t.Errorf("priority %d: got a pod that counts with %dm, want 3000m", priority, got)
			}
		})
	}
}

func TestDeviceResources_NominationKeepsRoomFromReplacements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithGracefulDeletion(t, schedtest.Node("a", "4", "8Gi"), gpus(""), cpuDevices("a", 4), deviceClaim("claim", 1),
			schedtest.Pod("first", "2", "", schedtest.On("a")), schedtest.Pod("second", "2", "", schedtest.On("a")))
		r.stop()
		r.run(t, countingDevices())
		r.create(t, schedtest.Pod("p", "", "", claiming("claim"), withPriority(1)))
		r.wantPodOnNode(t, "p", "")
		r.removePod(t, "first")
		r.create(t, schedtest.Pod("replacement", "2", ""))
		r.wantPodOnNode(t, "replacement", "")

		r.stop()
		r.run(t, countingDevices())
		r.wantPodOnNode(t, "replacement", "")
		r.removePod(t, "second")
		r.wantPodOnNode(t, "p", "a")
	})
}

func TestDeviceResources_ClearedAfterFailedBinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWith(t, countingDevices(), schedtest.Node("a", "4", "8Gi"), gpus(""), cpuDevices("a", 2), deviceClaim("claim", 1))
		synctest.Wait()
		writtenFirst := false
		r.client.PrependReactor("create", "pods", func(a k8stesting.Action) (bool, runtime.Object, error) {
			if a.GetSubresource() != "binding" {
				return false, nil, nil
			}
			stored, err := r.client.Tracker().Get(podsResource, "default", "p")
			writtenFirst = err == nil && deviceresources.Present(stored.(*corev1.Pod))
			return true, nil, errors.New("the store is unavailable")
		})
		r.create(t, schedtest.Pod("p", "1", "", claiming("claim")))
		advanceTime(500 * time.Millisecond) // The second attempt starts after one second.
		if remain := deviceresources.Present(r.pod(t, "p")); !writtenFirst || remain {
			t.Errorf("got device resources before the binding: %t, and after its failure: %t; want them only before", writtenFirst, remain)
		}
	})
}

func TestDeviceResources_LeftoverStatusIsIgnoredAndCleared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leftover := deviceresources.With(schedtest.Pod("p", "1", "", claiming("claim")), []deviceresources.Claim{
			{Name: "claim", Mapped: corev1.ResourceList{"cpu": resource.MustParse("8")}},
		})
		r := startWith(t, countingDevices(), schedtest.Node("a", "4", "8Gi"), gpus(""), devicesOf("a", 1), deviceClaim("claim", 1), leftover)
		r.wantPodOnNode(t, "p", "a")
		if got := cluster.OfPod(r.pod(t, "p")).MilliCPU; got != 1000 {
			t.Errorf("got a pod that counts with %dm, want 1000m", got)
		}
	})
}

// Half of the pods arrive at once, so that they are decided beside assumed pods. A new scheduler places the others, and
// knows the earlier devices only from the pods' status.
func TestProperty_DeviceResourcesNeverOvercommitNode(t *testing.T) {
	const nodeCPUs = 8
	type demand struct{ cpus, devices int64 }
	property.Check(t, 8, func(rt *rapid.T) {
		cpusPerDevice := map[string]int64{"a": rapid.Int64Range(1, 3).Draw(rt, "a"), "b": rapid.Int64Range(1, 3).Draw(rt, "b")}
		demands := make([]demand, 10)
		for i := range demands {
			demands[i] = demand{cpus: rapid.Int64Range(0, 2).Draw(rt, "cpus"), devices: rapid.Int64Range(0, 2).Draw(rt, "devices")}
		}
		placed := make([]string, len(demands))
		synctest.Test(t, func(t *testing.T) {
			objects := []runtime.Object{gpus("")}
			for node, cpus := range cpusPerDevice {
				objects = append(objects, schedtest.Node(node, fmt.Sprint(nodeCPUs), "8Gi"), cpuDevices(node, cpus))
			}
			r := startWith(t, countingDevices(), objects...)
			for first := 0; first < len(demands); first += len(demands) / 2 {
				r.stop()
				for i := first; i < first+len(demands)/2; i++ {
					name := fmt.Sprint("p", i)
					pod := schedtest.Pod(name, fmt.Sprint(demands[i].cpus), "")
					if demands[i].devices > 0 {
						claiming(name)(pod)
						if _, err := r.client.ResourceV1().ResourceClaims("default").Create(t.Context(), deviceClaim(name, demands[i].devices), metav1.CreateOptions{}); err != nil {
							t.Fatal(err)
						}
					}
					r.create(t, pod)
				}
				r.run(t, countingDevices())
				waitForBackoffs()
			}
			for i := range placed {
				placed[i] = r.pod(t, fmt.Sprint("p", i)).Spec.NodeName
			}
		})
		for node, perDevice := range cpusPerDevice {
			free := int64(nodeCPUs)
			for i, d := range demands {
				if placed[i] == node {
					free -= d.cpus + d.devices*perDevice
				}
			}
			if free < 0 {
				rt.Fatalf("node %s is overcommitted by %d CPUs: %v", node, -free, placed)
			}
			for i, d := range demands {
				if placed[i] == "" && d.cpus+d.devices*perDevice <= free {
					rt.Fatalf("pod %d is pending, but fits on node %s: %v", i, node, placed)
				}
			}
		}
	})
}
