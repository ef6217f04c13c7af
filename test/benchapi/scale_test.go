package benchapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/wait"

	"github.com/tripod-cluster/tripod/test/figure"
	"github.com/tripod-cluster/tripod/test/load"
	"github.com/tripod-cluster/tripod/test/plane"
)

// growthPlan lists the cluster sizes to measure.
type growthPlan struct {
	nodeCounts        []int
	podsPerNode       int // per node
	podsCreatedViaAPI int // the last pods of each step, created through the API; the rest are cloned in the store
	nodesPerNamespace int // nodes whose pods share a namespace
	idleDuration      time.Duration
}

var (
	largePlan = growthPlan{nodeCounts: []int{100, 1000, 5000}, podsPerNode: 30, podsCreatedViaAPI: 1500, nodesPerNamespace: 100, idleDuration: 20 * time.Second}
	smallPlan = growthPlan{nodeCounts: []int{3, 6}, podsPerNode: 2, podsCreatedViaAPI: 3, nodesPerNamespace: 3, idleDuration: 100 * time.Millisecond}
)

// planUpTo returns the large plan, ending at maxNodes nodes.
func planUpTo(maxNodes int) growthPlan {
	g := largePlan
	g.nodeCounts = append(slices.DeleteFunc(slices.Clone(g.nodeCounts), func(n int) bool { return n >= maxNodes }), maxNodes)
	return g
}

// electionSettings returns extra controld settings for a cluster size. Above 1000 nodes, sharing two CPUs can stall the
// leader for seconds.
func electionSettings(nodes int) map[string]any {
	if nodes <= 1000 {
		return nil
	}
	return map[string]any{"electionTimeout": "5s"}
}

// measureClusterGrowth measures each size, and at the last one the restart of a follower and of the leader.
func measureClusterGrowth(t *testing.T, p *plane.Plane, g growthPlan) (all []figure.Figure) {
	swarm, nodes := p.Swarm(t), 0
	note := func(name, unit string, value float64) {
		all = append(all, figure.Alone(fmt.Sprintf("%d nodes, %d pods: %s", nodes, nodes*g.podsPerNode, name), unit, value))
		t.Logf("%s: %.4g %s", all[len(all)-1].Name, value, unit)
	}
	conns := connect(t, p, runners)
	var clone func(ctx context.Context, namespace, name, node string) error
	for _, n := range g.nodeCounts {
		first, empty := nodes, leaderAndFollowerMemoryMiB(t, p)
		_, term := p.LeaderAndTerm(t)
		nodes = n
		swarm.Grow(t, nodes)
		awaitCount(t, "open watches", &swarm.Open, first*plane.WatchesOfNode+(nodes-first)*(plane.WatchesOfNode-1))
		bare := leaderAndFollowerMemoryMiB(t, p)

		var spaces []string
		for range (nodes - first + g.nodesPerNamespace - 1) / g.nodesPerNamespace {
			spaces = append(spaces, namespace(t, p))
		}
		if clone == nil {
			clone = swarm.Cloner(t)
		}
		added, made := (nodes-first)*g.podsPerNode, 0
		// fill creates pods, with at most ahead of them not yet running, and returns when all are running.
		fill := func(pods int, ahead int64, write func(client int, namespace, name, node string) error) {
			load.Drive(t, runners, load.Limits{Ops: pods}, func() time.Duration { return 0 }, func(i int, call int64) error {
				number := made + int(call-1)
				caughtUp := func(context.Context) (bool, error) {
					return int64(first*g.podsPerNode+number)-swarm.Running.Load() <= ahead, nil
				}
				if err := wait.PollUntilContextTimeout(t.Context(), 20*time.Millisecond, 10*time.Minute, true, caughtUp); err != nil {
					return fmt.Errorf("waiting for the nodes to come within %d pods of pod %d: %w", ahead, number, err)
				}
				node := number % (nodes - first)
				return retryWrite(t.Context(), func() error {
					return write(i, spaces[node/g.nodesPerNamespace], fmt.Sprintf("p-%06d", number), plane.NodeName(first+node))
				})
			})
			made += pods
			awaitCount(t, "pods that run", &swarm.Running, first*g.podsPerNode+made)
		}
		created := min(g.podsCreatedViaAPI, added/2)
		fill(added-created, 2000, func(_ int, namespace, name, node string) error { return clone(t.Context(), namespace, name, node) })
		began, spent := time.Now(), p.CPU(t)
		profiled := p.Profile(t, fmt.Sprintf("fill %d", nodes), 3*time.Second)
		fill(created, 4*runners, func(i int, namespace, name, node string) error {
			pod := plane.Pod(name)
			pod.Spec.NodeName = node
			body, err := encode(pod, corev1.SchemeGroupVersion)
			if err != nil {
				return err
			}
			return send(t.Context(), conns[i], http.MethodPost, p.Spread(i)+"/api/v1/namespaces/"+namespace+"/pods", body)
		})
		note("pods created and reported running", "/s", float64(created)/time.Since(began).Seconds())
		note("processor time of three peers for one of them", "ms", figure.Milliseconds(p.CPU(t)-spent)/float64(created))
		profiled()
		awaitCount(t, "open watches", &swarm.Open, nodes*plane.WatchesOfNode)

		full := leaderAndFollowerMemoryMiB(t, p)
		for i, role := range []string{"leader", "follower"} {
			note("live memory for a node, "+role, "KiB", (bare[i]-empty[i])*1024/float64(nodes-first))
			note("live memory for a pod, "+role, "KiB", (full[i]-bare[i])*1024/float64(added))
			note("live memory, "+role, "MiB", full[i])
			note("resident memory, "+role, "MiB", p.API((p.Leader(t)+i)%p.Peers()).Memory(t))
		}
		began, spent = time.Now(), p.CPU(t)
		profiled = p.Profile(t, fmt.Sprintf("rest %d", nodes), g.idleDuration)
		slowest := slowestWrite(t, p, 0, func() { time.Sleep(g.idleDuration) })
		note("at rest, processor time of three peers", "% of a core", 100*(p.CPU(t)-spent).Seconds()/time.Since(began).Seconds())
		note("at rest, the slowest write", "ms", figure.Milliseconds(slowest))
		profiled()
		began = time.Now()
		if err := list(conns[1], p.Spread(1)+"/api/v1/pods", inProtobuf, 0); err != nil {
			t.Fatal(err)
		}
		note("list of all pods, protobuf", "ms", figure.Milliseconds(time.Since(began)))
		note("a pod until it is bound", "ms", figure.Milliseconds(timeToBind(t, p, 0)))
		_, now := p.LeaderAndTerm(t)
		note("elections while it grew and rested", "", float64(now-term))
	}
	for _, role := range []string{"follower", "leader"} {
		victim := p.Leader(t)
		if role == "follower" {
			victim = (victim + 1) % p.Peers()
		}
		other, resumed := (victim+1)%p.Peers(), swarm.Resumed.Load()
		began := time.Now()
		slowest := slowestWrite(t, p, other, func() {
			p.Restart(t, victim, func() {
				if role == "leader" {
					timeToBind(t, p, other)
					note("leader killed, until a new pod is bound", "s", time.Since(began).Seconds())
				}
				plane.Await(t, "the watches of a killed peer at the others", func(context.Context) error {
					if open := swarm.Open.Load(); swarm.Resumed.Load() == resumed || open < int64(nodes*plane.WatchesOfNode) {
						return fmt.Errorf("%d are open", open)
					}
					return nil
				})
				note(fmt.Sprintf("%s killed, until its %d watches go on at the others", role, swarm.Resumed.Load()-resumed), "s", time.Since(began).Seconds())
				began = time.Now()
			})
		})
		note(role+" started again, until it is ready", "s", time.Since(began).Seconds())
		note(role+" killed and started, the slowest write", "ms", figure.Milliseconds(slowest))
	}
	if n := swarm.Relisted.Load(); n > 0 {
		t.Errorf("got %d watches that had to relist, want 0", n)
	}
	return append(all, figure.Load())
}

// retryWrite retries a failed write for two minutes, as a controller would. A conflict on a retry means that an earlier
// attempt succeeded.
func retryWrite(ctx context.Context, write func() error) (err error) {
	repeated := false
	_ = wait.PollUntilContextTimeout(ctx, time.Second, 2*time.Minute, true, func(context.Context) (bool, error) { // err says more
		if err = write(); repeated && errors.Is(err, errConflict) {
			err = nil
		}
		repeated = true
		return err == nil, nil
	})
	return err
}

func awaitCount(t *testing.T, what string, count interface{ Load() int64 }, want int) {
	t.Helper()
	plane.Await(t, what, func(context.Context) error {
		if n := count.Load(); n < int64(want) {
			return fmt.Errorf("%d of %d", n, want)
		}
		return nil
	})
}

// leaderAndFollowerMemoryMiB returns the live memory of the leader and of a follower, in MiB.
func leaderAndFollowerMemoryMiB(t *testing.T, p *plane.Plane) [2]float64 {
	leader := p.Leader(t)
	return [2]float64{p.API(leader).Live(t), p.API((leader + 1) % p.Peers()).Live(t)}
}

// slowestWrite writes to a host twice a second while f runs, and returns the longest write latency, including retries.
func slowestWrite(t *testing.T, p *plane.Plane, host int, f func()) (slowest time.Duration) {
	url, c := p.Spread(host)+"/api/v1/namespaces/default/configmaps", p.HTTP(t)
	body, err := encode(&corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{GenerateName: "probe-"}}, corev1.SchemeGroupVersion)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		tick := time.NewTicker(500 * time.Millisecond)
		defer tick.Stop()
		for began := time.Now(); ctx.Err() == nil; {
			err := send(ctx, c, http.MethodPost, url, body)
			slowest = max(slowest, time.Since(began))
			select {
			case <-tick.C:
			case <-ctx.Done():
			}
			if err == nil {
				began = time.Now()
			}
		}
	})
	f()
	return slowest
}

// timeToBind creates a pod through a host's API and returns the time until it is bound.
func timeToBind(t *testing.T, p *plane.Plane, host int) time.Duration {
	t.Helper()
	pods, pod := p.ClientOf(t, host).CoreV1().Pods("default"), plane.Pod("")
	pod.GenerateName = "placed-"
	began, name := time.Now(), ""
	plane.Await(t, "a pod that is bound", func(ctx context.Context) error {
		if name == "" {
			made, err := pods.Create(ctx, pod, metav1.CreateOptions{})
			if err != nil {
				return err
			}
			name = made.Name
		}
		now, err := pods.Get(ctx, name, metav1.GetOptions{})
		if err == nil && now.Spec.NodeName == "" {
			err = fmt.Errorf("%s has no node", name)
		}
		return err
	})
	return time.Since(began)
}
