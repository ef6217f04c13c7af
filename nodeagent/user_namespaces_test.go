package nodeagent

import (
	"context"
	"errors"
	"os"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"google.golang.org/grpc"
	v1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/cache"
	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/cri"
	"github.com/tripod-cluster/tripod/nodeagent/userns"
)

// A pod's sandbox, containers and mounts get the same ID mappings, also across restarts of noded.
func TestUserNamespace_IDsSurviveRestart(t *testing.T) {
	h, dir := newHost(t), t.TempDir()
	h.abilities.RuntimeHandlers = []*runtimeapi.RuntimeHandler{{Features: &runtimeapi.RuntimeHandlerFeatures{UserNamespaces: true}}}
	p := podOf("p", "-/-/-/-")
	p.Spec.HostUsers, p.Spec.Containers[0].Image, p.Spec.Containers[0].ImagePullPolicy = new(bool), "x", v1.PullNever
	created := make(chan any, 100)
	start := func() *rig { // The runtime records and fails every create request.
		n := agentOn(t, h, dir)
		rt, err := cri.Dial(h.socket, grpc.WithUnaryInterceptor(func(ctx context.Context, method string, req, reply any, c *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			switch req.(type) {
			case *runtimeapi.RunPodSandboxRequest, *runtimeapi.CreateContainerRequest:
				created <- req
				return errors.New("not today")
			}
			return invoke(ctx, method, req, reply, c, opts...)
		}))
		if err != nil {
			t.Fatal(err)
		}
		first := n.runtime
		t.Cleanup(func() { _ = first.Close(context.Background()) })
		n.runtime = rt
		n.rewire()
		n.workers.deps.userNamespaceRanges.Etc = t.TempDir()
		services := n.cfg.Services.Informer()
		go services.RunWithContext(t.Context())
		cache.WaitForCacheSync(t.Context().Done(), services.HasSynced)
		n.watch.onPodAddedOrChanged(p)
		return n
	}

	n := start()
	n.goOn(p)
	ids, err := userns.Of(n.volumes.PodDir(p.UID))
	if err != nil || ids.Count != userns.Unit || len(created) != 1 {
		t.Fatalf("got IDs %v, error %v and %d sandbox requests, want one ID range and one request", ids, err, len(created))
	}
	expectMappings := func(what string, lists ...[]*runtimeapi.IDMapping) {
		t.Helper()
		for _, l := range lists {
			if len(l) != 1 || l[0].ContainerId != 0 || int64(l[0].HostId) != ids.First || l[0].Length != userns.Unit {
				t.Errorf("%s: got mappings %v, want %v", what, l, ids)
			}
		}
	}
	expectNamespace := func(what string, o *runtimeapi.NamespaceOption) {
		expectMappings(what, o.UsernsOptions.GetUids(), o.UsernsOptions.GetGids())
	}
	expectNamespace("the sandbox", (<-created).(*runtimeapi.RunPodSandboxRequest).Config.Linux.SecurityContext.NamespaceOptions)
	for _, c := range []prometheus.Counter{n.metrics.ownUsers, n.metrics.ownUsersFailed} {
		var m dto.Metric
		if err := c.Write(&m); err != nil || m.Counter.GetValue() != 1 {
			t.Errorf("%s: got %v and %v, want 1", c.Desc(), m.Counter, err)
		}
	}

	h.run(p)
	clear(h.containers)
	n = start()
	n.runUntilEvent(p, "Warning Failed Error: not today")
	if len(created) == 0 {
		t.Fatal("got no CreateContainer request, want one")
	}
	r := (<-created).(*runtimeapi.CreateContainerRequest)
	expectNamespace("the container", r.Config.Linux.SecurityContext.NamespaceOptions)
	expectNamespace("its sandbox", r.SandboxConfig.Linux.SecurityContext.NamespaceOptions)
	expectMappings("its hosts file", r.Config.Mounts[0].UidMappings, r.Config.Mounts[0].GidMappings)

	if err := os.Remove(n.volumes.PodDir(p.UID) + "/userns.json"); err != nil {
		t.Fatal(err)
	}
	start().runUntilEvent(p, "Warning Failed Error: `spec.hostUsers: false`, but this node has no IDs")
}
