package peer

import (
	"fmt"
	"math"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/tripod-cluster/tripod/api/fencing/fencednode"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/peer/timeline"
)

var reportTime = time.Date(2026, 12, 30, 12, 0, 0, 0, time.UTC)

const minutesPerWeek = 7 * 24 * 60

func minutesAgo(n int) time.Time { return reportTime.Add(-time.Duration(n) * time.Minute) }

func addEntries(in Input, entries ...timeline.Entry) {
	history := in.Histories["host1"]
	history.Entries = append(history.Entries, entries...)
	in.Histories["host1"] = history
}

func addWarning(in *Input, code health.Code, host, message string) {
	w := health.New(code, host, message)
	w.Since = minutesAgo(180)
	in.Warnings = append(in.Warnings, w)
}

func resources(millicores, bytes int) corev1.ResourceList {
	return corev1.ResourceList{"cpu": *resource.NewMilliQuantity(int64(millicores), ""), "memory": *resource.NewQuantity(int64(bytes), ""), "pods": resource.MustParse("110")}
}

func weekOfSamples(offset float64) []timeline.Sample {
	samples := make([]timeline.Sample, minutesPerWeek)
	for i := range samples {
		load := 2 + offset + math.Sin(float64(i)/229) + math.Sin(float64(i)/37+offset)/3
		samples[i] = timeline.Sample{Time: minutesAgo(minutesPerWeek - i).Unix(), APIMillis: math.Round(9 * load), FsyncMillis: math.Round(20+8*load) / 10, MemoryBytes: int64(240+30*offset+12*load) << 20}
	}
	return samples
}

func healthySite(nodes int) Input {
	in := Input{
		Time: reportTime, Status: peer.Status{Name: "host1", Leader: "host1", Ready: true, Version: "0.2.0", ClusterID: "5c1e9a40"},
		PodCounts: map[string]int{}, Usage: map[string]corev1.ResourceList{}, Histories: map[string]timeline.History{},
	}
	for i := range nodes {
		name, address := fmt.Sprint("host", i+1), fmt.Sprintf("10.20.%d.%d", i/200, 11+i%200)
		node := &corev1.Node{Status: corev1.NodeStatus{
			Capacity: resources(16000, 64<<30), Addresses: []corev1.NodeAddress{{Type: corev1.NodeInternalIP, Address: address}},
			Conditions: []corev1.NodeCondition{{Type: corev1.NodeReady, Status: corev1.ConditionTrue}},
		}}
		node.Name = name
		in.Nodes = append(in.Nodes, node)
		in.PodCounts[name], in.Usage[name] = 10+i*7%40, resources(160*(20+i*37%60), (64<<30)/100*(30+i*23%50))
		if i < 3 {
			in.Status.Peers = append(in.Status.Peers, peer.PeerStatus{Name: name, Address: address, Version: "0.2.0", Voter: true, Reachable: true, Leader: i == 0, DiskFree: int64(180+i*9) << 30})
			in.Histories[name] = timeline.History{Samples: weekOfSamples(float64(2 - i))}
		}
	}
	addEntries(in,
		timeline.Entry{Time: minutesAgo(8123), Kind: timeline.KindUpgrade, Object: "cluster", Message: "The upgrade to 0.2.0 finished"},
		timeline.Entry{Time: minutesAgo(8011), Kind: timeline.KindElection, Object: "peer host1", Message: "host1 is the leader in term 7"},
		timeline.Entry{Time: minutesAgo(4242), Kind: timeline.KindChange, Object: "configmaps shop/settings", Message: "Updated", User: "deployer"},
		timeline.Entry{Time: minutesAgo(1507), Kind: timeline.KindChange, Object: "deployments shop/web", Message: "Patched scale", User: "admin"})
	return in
}

func loseNode(in Input, node *corev1.Node) {
	node.Status.Conditions[0].Status = corev1.ConditionUnknown
	delete(in.Usage, node.Name)
	delete(in.PodCounts, node.Name)
	addEntries(in, timeline.Entry{Time: minutesAgo(180), Kind: timeline.KindNode, Warning: true, Object: "node " + node.Name, Message: "The node was lost"})
}

func brokenSite() Input {
	in := healthySite(5)
	loseNode(in, in.Nodes[2])
	in.Nodes[2].Spec.Taints = []corev1.Taint{fencednode.Taint()}
	in.Status.Peers[2].Reachable, in.Status.Peers[2].DiskFree = false, 0
	in.Status.Peers[1].DiskFree = 90 << 20
	in.Usage["host4"] = resources(13000, 62<<30)
	delete(in.Histories, "host3")
	in.Gaps = []string{"The charts of peer host3, and the changes made through it, are missing: no route to host"}
	spike := &in.Histories["host1"].Samples[minutesPerWeek-180]
	spike.APIMillis, spike.FsyncMillis = 480, 27
	addWarning(&in, health.NodePressure, "host4", "the node is short of memory, and is evicting pods")
	addWarning(&in, health.PeerUnreachable, "host3", "the peer at 10.20.0.13 does not answer")
	addWarning(&in, health.PeerDiskFull, "host2", "only 90 MiB are free for the store")
	addEntries(in,
		timeline.Entry{Time: minutesAgo(179), Kind: timeline.KindFencing, Warning: true, Object: "node host3", Message: "The node was fenced"},
		timeline.Entry{Time: minutesAgo(178), Kind: timeline.KindEviction, Warning: true, Object: "pod shop/db-0", Message: "The pod was evicted from host3"},
		timeline.Entry{Time: minutesAgo(96), Kind: timeline.KindChange, Object: "statefulsets shop/db", Message: "Patched", User: "admin"},
		timeline.Entry{Time: minutesAgo(91), Kind: timeline.KindOOM, Warning: true, Object: "pod shop/db-0", Message: "Container postgres was OOM-killed on host4 (memory limit 2Gi)"},
		timeline.Entry{Time: minutesAgo(12), Kind: timeline.KindEviction, Warning: true, Object: "pod shop/web-6d5f7-x2k9q", Message: "The pod was evicted from host4 (TerminationByKubelet)"})
	return in
}

// largeSite has 5,000 nodes, of which 250 are lost, and more entries of four kinds than a report keeps.
func largeSite() Input {
	in := healthySite(5000)
	for _, node := range in.Nodes[1200:1450] {
		loseNode(in, node)
		addWarning(&in, health.NodeNotReady, node.Name, "the node has stopped reporting")
	}
	templates := []timeline.Entry{
		{Kind: timeline.KindChange, Message: "Deleted", User: "admin"},
		{Kind: timeline.KindAutomation, Message: "Created", User: "system:serviceaccount:ci:runner"},
		{Kind: timeline.KindEviction, Message: "The pod was evicted from host77 (EvictionByEvictionAPI)"},
		{Kind: timeline.KindOOM, Message: "Container main was OOM-killed on host912 (memory limit 512Mi)", Warning: true},
	}
	for i := range 20000 {
		e := templates[i%len(templates)]
		e.Time, e.Object = reportTime.Add(-time.Duration(i)*29*time.Second), fmt.Sprintf("pod team-%d/job-%d", i%90, i)
		addEntries(in, e)
	}
	return in
}

func siteWithWrongClock() Input {
	in := healthySite(3)
	addEntries(in, timeline.Entry{Time: time.Unix(60, 0), Kind: timeline.KindPeer}, timeline.Entry{Time: reportTime.AddDate(10, 0, 0), Kind: timeline.KindPeer})
	return in
}

// siteWithText has the text in every field that users or hosts control.
func siteWithText(text string) Input {
	node := healthySite(1).Nodes[0]
	node.Name, node.Status.Addresses[0].Address = text, text
	return Input{
		Time: reportTime, Nodes: []*corev1.Node{node}, Gaps: []string{text},
		Status:   peer.Status{Name: text, Version: text, ClusterID: text, Peers: []peer.PeerStatus{{Name: text, Address: text, Version: text}}},
		Warnings: []health.Warning{health.New(health.NodeNotReady, text, text).WithSubject(text).WithNextStep(text)},
		Histories: map[string]timeline.History{text: {
			Entries:  []timeline.Entry{{Time: reportTime, Kind: timeline.KindChange, Object: text, Message: text, User: text, Key: text}},
			Samples:  []timeline.Sample{{Time: reportTime.Unix(), APIMillis: 1}},
			Problems: []string{text},
		}},
	}
}
