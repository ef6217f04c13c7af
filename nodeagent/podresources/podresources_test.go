package podresources

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	podresourcesv1 "k8s.io/kubelet/pkg/apis/podresources/v1"

	"github.com/tripod-cluster/tripod/nodeagent/deviceplugins/plugintest"
	"github.com/tripod-cluster/tripod/nodeagent/placement"
	"github.com/tripod-cluster/tripod/nodeagent/plugins"
)

func TestServe_ReportsContainerResources(t *testing.T) {
	always := v1.ContainerRestartPolicyAlways
	pod := &v1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "ns", Name: "p", UID: "u"}, Spec: v1.PodSpec{
		InitContainers: []v1.Container{{Name: "init"}, {Name: "side", RestartPolicy: &always}}, Containers: []v1.Container{{Name: "main"}}}}
	grants := map[string]placement.Grant{"u main": {CPUs: []int{2, 3}, Nodes: placement.NodesOf(1), Memory: placement.Memory{"memory": 7},
		Devices: map[string][]placement.Device{"a/b": {{ID: "x", Nodes: placement.NodesOf(1)}, {ID: "y"}}}}}
	const wantResources = `cpu_ids: [2, 3] memory {memory_type: "memory" size: 7 topology {nodes {ID: 1}}}
		devices {resource_name: "a/b" device_ids: "x" topology {nodes {ID: 1}}} devices {resource_name: "a/b" device_ids: "y"}`
	const wantPod = `pod_resources {name: "p" namespace: "ns" containers {name: "side" dynamic_resources {claim_name: "side"}}
		containers {name: "main" dynamic_resources {claim_name: "main"} ` + wantResources + `}}`

	cfg := Config{Socket: plugintest.Dir(t) + "/new/kubelet.sock", Pods: func() []*v1.Pod { return []*v1.Pod{pod} },
		Granted:     func(uid types.UID, c string) placement.Grant { return grants[string(uid)+" "+c] },
		Allocatable: func() []placement.Grant { return []placement.Grant{grants["u main"]} },
		DynamicResources: func(_ *v1.Pod, c string) []*podresourcesv1.DynamicResource {
			return []*podresourcesv1.DynamicResource{{ClaimName: c}}
		}}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = Serve(ctx, cfg) })
	conn, err := plugins.Dial(cfg.Socket, grpc.WithDefaultCallOptions(grpc.WaitForReady(true)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := podresourcesv1.NewPodResourcesListerClient(conn)
	expect := func(text string) func(proto.Message, error) {
		return func(got proto.Message, err error) {
			t.Helper()
			want := got.ProtoReflect().New().Interface()
			if err := prototext.Unmarshal([]byte(text), want); err != nil {
				t.Fatal(err)
			}
			if err != nil || !proto.Equal(got, want) {
				t.Errorf("got %v, %v\nwant %v", got, err, want)
			}
		}
	}
	expect(wantPod)(c.List(ctx, &podresourcesv1.ListPodResourcesRequest{}))
	expect(wantPod)(c.Get(ctx, &podresourcesv1.GetPodResourcesRequest{PodNamespace: "ns", PodName: "p"}))
	expect(wantResources)(c.GetAllocatableResources(ctx, &podresourcesv1.AllocatableResourcesRequest{}))
	if _, err := c.Get(ctx, &podresourcesv1.GetPodResourcesRequest{PodNamespace: "other", PodName: "p"}); err == nil || !strings.HasSuffix(err.Error(), "pod p in namespace other not found") {
		t.Errorf("a pod that is not there: %v", err)
	}
}
