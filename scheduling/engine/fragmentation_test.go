package engine_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"regexp"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/tripod-cluster/tripod/scheduling/cluster"
	"github.com/tripod-cluster/tripod/scheduling/engine"
	"github.com/tripod-cluster/tripod/scheduling/profile"
	"github.com/tripod-cluster/tripod/scheduling/schedtest"
)

const rackLabel = "topology.tripod.dev/rack"

var (
	fragmentationSeeds     = flag.Uint64("fragmentation-seeds", 4, "number of seeds for each workload")
	fragmentationFirstSeed = flag.Uint64("fragmentation-first-seed", 0, "first seed; use other seeds for tuning than for the manual")
)

// fragmentation holds the measures that docs/benchmarks/speed-scheduler.md defines, in percent.
type fragmentation struct {
	stranded, freeAtFirstRefusal float64
	// imbalance is the difference between the shares of CPU and memory that the placed pods request in total.
	imbalance float64
}

func TestPackingProfile_Fragmentation(t *testing.T) {
	page, err := os.ReadFile("../../docs/workloads/bin-packing.md")
	if err != nil {
		t.Fatal(err)
	}
	config, err := profile.Load(regexp.MustCompile("(?s)```yaml\n(.*?)```").FindSubmatch(page)[1])
	if err != nil {
		t.Fatal(err)
	}
	for _, workload := range []string{"round", "lognormal"} {
		means := map[string]fragmentation{}
		for _, prof := range config.Profiles {
			var mean, worst fragmentation
			for seed := range *fragmentationSeeds {
				f := measureFragmentation(prof, sizes[workload], rand.New(rand.NewPCG(*fragmentationFirstSeed+seed, 11)))
				mean.stranded += f.stranded / float64(*fragmentationSeeds)
				mean.freeAtFirstRefusal += f.freeAtFirstRefusal / float64(*fragmentationSeeds)
				mean.imbalance += f.imbalance / float64(*fragmentationSeeds)
				worst.stranded, worst.freeAtFirstRefusal = max(worst.stranded, f.stranded), max(worst.freeAtFirstRefusal, f.freeAtFirstRefusal)
			}
			t.Logf("%s, %s: stranded %.1f%% (worst %.1f%%), free at the first refusal %.1f%% (worst %.1f%%), imbalance %.1f%%",
				workload, prof.Name, mean.stranded, worst.stranded, mean.freeAtFirstRefusal, worst.freeAtFirstRefusal, mean.imbalance)
			means[prof.Name] = mean
		}
		packing, standard := means["packing"], means[corev1.DefaultSchedulerName]
		// Stranded capacity exceeds 5% with log-normal sizes, so it only has to beat the default.
		if packing.freeAtFirstRefusal >= 5 || packing.stranded >= standard.stranded {
			t.Errorf("%s: got %+v, want under 5%% free at the first refusal, and less stranded than the default profile's %+v", workload, packing, standard)
		}
	}
}

const (
	simulatedNodes, simulatedRacks, simulatedImages = 60, 6, 20
	nodeMilliCPU, nodeMiB                           = 16000, 64 << 10
)

func simulatedImage(i int) string { return fmt.Sprintf("example.com/app%d:1", i) }

// simulatedCluster returns nodes in three zones of two racks. Each node has a random third of the images.
func simulatedCluster(r *rand.Rand) *cluster.Cluster {
	var nodes []*corev1.Node
	for i := range simulatedNodes {
		node := schedtest.Node(fmt.Sprint("n", i), fmt.Sprint(nodeMilliCPU, "m"), fmt.Sprint(nodeMiB, "Mi"),
			label(rackLabel, fmt.Sprint(i%simulatedRacks)), label(corev1.LabelTopologyZone, fmt.Sprint(i%simulatedRacks/2)))
		for image := range simulatedImages {
			if r.IntN(3) == 0 {
				node.Status.Images = append(node.Status.Images, corev1.ContainerImage{Names: []string{simulatedImage(image)}, SizeBytes: int64(image+1) * 50 << 20})
			}
		}
		nodes = append(nodes, node)
	}
	return schedtest.Cluster(nodes)
}

// measureFragmentation schedules Deployments of one to five replicas until 500 pods have been refused. Each Deployment has
// a Service, and every fifth prefers a zone.
func measureFragmentation(prof *engine.Profile, size func(*rand.Rand) (int, float64), r *rand.Rand) (f fragmentation) {
	selector := func(p *corev1.Pod) labels.Selector { return labels.SelectorFromSet(p.Labels) }
	e := engine.New(simulatedCluster(r), &schedtest.Objects{SelectorOf: selector,
		ServicesOf: func(p *corev1.Pod) []labels.Selector { return []labels.Selector{selector(p)} }})
	var usedCPU, usedMiB float64
	for app, refused := 0, 0; refused < 500; app++ {
		milli, gibPerCPU := size(r)
		mib := min(int(float64(milli)*gibPerCPU*1024/1000), nodeMiB)
		name, image := fmt.Sprint("app", app), simulatedImage(r.IntN(simulatedImages))
		for replica := range 1 + r.IntN(5) {
			spec := schedtest.Pod(fmt.Sprint(name, "-", replica), fmt.Sprint(milli, "m"), fmt.Sprint(mib, "Mi"),
				schedtest.Labels(map[string]string{"app": name}), schedtest.OwnedBy(name))
			spec.Spec.Containers[0].Image = image
			if app%5 == 0 {
				spec.Spec.Affinity = preferZone(fmt.Sprint(app % 3))
			}
			pod := cluster.NewPod(spec)
			if node := e.Decide(pod, prof).Node; node != nil {
				e.Assume(pod, node.Name)
				usedCPU, usedMiB = usedCPU+float64(milli), usedMiB+float64(mib)
			} else if refused++; refused == 1 {
				f.freeAtFirstRefusal = 100 * (1 - max(usedCPU/nodeMilliCPU, usedMiB/nodeMiB)/simulatedNodes)
			}
		}
	}
	stranded := e.Fragmentation()
	f.stranded = 100 * max(stranded.CPU, stranded.Memory)
	f.imbalance = 100 * math.Abs(usedCPU/nodeMilliCPU-usedMiB/nodeMiB) / simulatedNodes
	return f
}

func preferZone(zone string) *corev1.Affinity {
	term := corev1.NodeSelectorTerm{MatchExpressions: []corev1.NodeSelectorRequirement{{Key: corev1.LabelTopologyZone, Operator: corev1.NodeSelectorOpIn, Values: []string{zone}}}}
	return &corev1.Affinity{NodeAffinity: &corev1.NodeAffinity{PreferredDuringSchedulingIgnoredDuringExecution: []corev1.PreferredSchedulingTerm{{Weight: 1, Preference: term}}}}
}

func TestAlignedPacking_SmallPodOffsetsImbalance(t *testing.T) {
	config, err := profile.Load([]byte(`{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration, profiles: [{
  plugins: {score: {disabled: [{name: "*"}], enabled: [{name: Packing}]}}, pluginConfig: [{name: Packing, args: {alignShape: true}}]}]}`))
	if err != nil {
		t.Fatal(err)
	}
	nodes := []*corev1.Node{schedtest.Node("spare-cpu", "16", "64Gi"), schedtest.Node("spare-memory", "16", "64Gi"), schedtest.Node("empty", "16", "64Gi")}
	e := engine.New(schedtest.Cluster(nodes, schedtest.Pod("a", "7", "32Gi", schedtest.On("spare-cpu")),
		schedtest.Pod("b", "8", "24Gi", schedtest.On("spare-memory"))), &schedtest.Objects{})
	for want, pod := range map[string]*corev1.Pod{"spare-cpu": schedtest.Pod("c", "50m", "10Mi"), "spare-memory": schedtest.Pod("d", "10m", "200Mi")} {
		if got := e.Decide(cluster.NewPod(pod), config.Profiles[0]).Node.Name; got != want {
			t.Errorf("pod %s: got node %s, want %s", pod.Name, got, want)
		}
	}
}
