package nodeagent

import (
	"context"
	"sync"
	"testing"
	"time"

	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes/fake"
	ktesting "k8s.io/client-go/testing"
)

// rejectionReason waits for the pod's worker and returns why the pod was rejected, or "".
func (n *rig) rejectionReason(p *v1.Pod) string {
	n.t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(time.Millisecond) {
		w := n.workers.get(p.UID)
		if w == nil {
			continue
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.stop == nil {
			return ""
		}
		return w.stop.Reason
	}
	n.t.Fatal("got no worker for the pod, want one")
	return ""
}

// nodeAndSSDPod returns a Node with the given disk label, and a pod that selects disk=ssd.
func nodeAndSSDPod(label string) (*v1.Node, *v1.Pod) {
	p := podOf("p", "-/-/-/-")
	p.Spec.NodeSelector = map[string]string{"disk": "ssd"}
	return &v1.Node{ObjectMeta: metav1.ObjectMeta{Name: "n1", Labels: map[string]string{"disk": label}}}, p
}

// Pods that were bound while noded was down are admitted against the Node in the API, however late it arrives.
func TestAdmission_WaitsForNodeWatch(t *testing.T) {
	n := agentOn(t, newHost(t), t.TempDir())
	node, p := nodeAndSSDPod("ssd")
	c := fake.NewClientset(node, p)
	podsListed := make(chan struct{})
	c.PrependReactor("list", "pods", func(ktesting.Action) (bool, runtime.Object, error) { close(podsListed); return false, nil, nil })
	c.PrependReactor("list", "nodes", func(ktesting.Action) (bool, runtime.Object, error) {
		select {
		case <-podsListed:
		case <-time.After(300 * time.Millisecond): // a slow answer
		}
		return false, nil, nil
	})
	n.cfg.Client = c
	n.rewire()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	n.watch.start(ctx, &wg)
	if why := n.rejectionReason(p); why != "" {
		t.Errorf("got rejection %s, want none", why)
	}
}

// The scheduler may see a new label before the node does, so admission fetches the Node again before it rejects a pod.
func TestAdmission_RefreshesStaleNode(t *testing.T) {
	for now, want := range map[string]string{"ssd": "", "hdd": "NodeAffinity"} {
		n := agentOn(t, newHost(t), t.TempDir())
		old, p := nodeAndSSDPod("none")
		n.node.Told(old)
		node, _ := nodeAndSSDPod(now)
		n.cfg.Client = fake.NewClientset(node)
		n.rewire()
		n.watch.onPodAddedOrChanged(p)
		if why := n.rejectionReason(p); why != want {
			t.Errorf("%s: got rejection %q, want %q", now, why, want)
		}
	}
}
