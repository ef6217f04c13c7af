//go:build system

package differential

import (
	"fmt"
	"maps"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// newNode returns a ready node. Each node is a zone of its own, because the eviction rate is limited for each zone.
func newNode(name string, labels map[string]string, capacity corev1.ResourceList) *corev1.Node {
	node := &corev1.Node{Name: name, Labels: map[string]string{corev1.LabelHostname: name, corev1.LabelTopologyZone: name}}
	maps.Copy(node.Labels, labels)
	node.Status.Capacity, node.Status.Allocatable = capacity, capacity
	setNodeCondition(node, corev1.NodeReady, corev1.ConditionTrue)
	return node
}

func setNodeCondition(node *corev1.Node, conditionType corev1.NodeConditionType, status corev1.ConditionStatus) {
	node.Status.Conditions = append(
		slices.DeleteFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == conditionType }),
		corev1.NodeCondition{Type: conditionType, Status: status, LastHeartbeatTime: metav1.NewTime(testStart), LastTransitionTime: metav1.NewTime(testStart)},
	)
}

func nodeReadiness(node *corev1.Node) corev1.ConditionStatus {
	return node.Status.Conditions[slices.IndexFunc(node.Status.Conditions, func(c corev1.NodeCondition) bool { return c.Type == corev1.NodeReady })].Status
}

// uniqueName returns a cluster-wide name for the object of the next step. No such name is a prefix of another.
func (g *generator) uniqueName(kind string) string {
	return fmt.Sprintf("%s-%s%02d", placeholder, kind, len(g.steps))
}

// addNodes adds equal nodes for workloads, which may be too small for all pods.
func (g *generator) addNodes(n int) {
	capacity := corev1.ResourceList{corev1.ResourcePods: *resource.NewQuantity(oneOf[int64](g, 2, 4, 10, 10), resource.DecimalSI)}
	for range n {
		g.addNode(newNode(g.uniqueName("node"), map[string]string{historyLabel: placeholder, diskLabel: "ssd"}, capacity))
	}
}

func (g *generator) addNode(node *corev1.Node) {
	g.add(fmt.Sprintf("node %s joins with %s and %s", node.Name, toJSON(node.Labels), toJSON(node.Status.Allocatable)), func(r *run) {
		r.create(node)
		r.settle()
	})
}

// addNodeAction adds a step that acts on one matching node. It leaves out nodes with several pods of Jobs, because the
// pause between two evictions could decide whether the first pod is replaced before the Job fails.
func (g *generator) addNodeAction(text string, match func(*corev1.Node) bool, act func(*run, twin[*corev1.Node])) {
	n := g.IntN(1000)
	g.add(text, func(r *run) {
		for _, node := range pick(find(r, func(node *corev1.Node) bool {
			jobPods := find(r, func(pod *corev1.Pod) bool {
				return pod.Spec.NodeName == node.Name && ownerKind(pod) == "Job" && !isTerminal(pod)
			})
			return match(node) && len(jobPods) <= 1
		}), n) {
			title := r.title(node[ours])
			act(r, node)
			r.settle(title)
		}
	})
}

func (g *generator) addNodeUpdate(text string, match func(*corev1.Node) bool, change func(*corev1.Node), subresource ...string) {
	g.addNodeAction(text, match, func(r *run, node twin[*corev1.Node]) { update(r, node, change, subresource...) })
}

func anyNode(*corev1.Node) bool { return true }

func hasFailed(node *corev1.Node) bool { return nodeReadiness(node) != corev1.ConditionTrue }

func setTaint(node *corev1.Node, taint corev1.Taint) {
	node.Spec.Taints = append(slices.DeleteFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == taint.Key }), taint)
}

// addNodeEdit adds a change by an operator, or a change of a node's conditions that leaves it ready.
func (g *generator) addNodeEdit() {
	taint := corev1.Taint{
		Key: taintKey, Value: oneOf(g, "a", "b"),
		Effect: oneOf(g, corev1.TaintEffectNoSchedule, corev1.TaintEffectNoSchedule, corev1.TaintEffectNoExecute, corev1.TaintEffectPreferNoSchedule),
	}
	disk := oneOf(g, "ssd", "hdd")
	pressure := oneOf(g, corev1.NodeMemoryPressure, corev1.NodeDiskPressure, corev1.NodePIDPressure, corev1.NodeNetworkUnavailable)
	status := oneOf(g, corev1.ConditionTrue, corev1.ConditionTrue, corev1.ConditionFalse)
	isOurTaint := func(t corev1.Taint) bool { return t.Key == taintKey }
	g.repeat(1,
		choice{4, func() {
			g.addNodeUpdate("taint a node with "+taint.ToString(), anyNode, func(n *corev1.Node) { setTaint(n, taint) })
		}},
		choice{3, func() {
			g.addNodeUpdate("remove a taint", func(n *corev1.Node) bool { return slices.ContainsFunc(n.Spec.Taints, isOurTaint) },
				func(n *corev1.Node) { n.Spec.Taints = slices.DeleteFunc(n.Spec.Taints, isOurTaint) })
		}},
		choice{2, func() {
			g.addNodeUpdate("label a node with disk="+disk, anyNode, func(n *corev1.Node) { n.Labels[diskLabel] = disk })
		}},
		choice{2, func() {
			g.addNodeUpdate("cordon or uncordon a node", anyNode, func(n *corev1.Node) { n.Spec.Unschedulable = !n.Spec.Unschedulable })
		}},
		choice{1, func() {
			g.addNodeUpdate(fmt.Sprintf("a node reports %s=%s", pressure, status), anyNode, func(n *corev1.Node) { setNodeCondition(n, pressure, status) }, "status")
		}},
	)
}

func (g *generator) addNodeEvent() {
	g.repeat(1,
		choice{10, g.addNodeEdit},
		choice{2, func() { g.addNodes(1) }},
		choice{4, g.addNodeFailure},
		choice{3, func() {
			g.addNodeUpdate("a node recovers", hasFailed, func(n *corev1.Node) { setNodeCondition(n, corev1.NodeReady, corev1.ConditionTrue) }, "status")
		}},
		choice{1, func() {
			g.addNodeAction("delete a node", anyNode, func(r *run, node twin[*corev1.Node]) { remove(r, node, metav1.DeleteOptions{}) })
		}},
	)
}

// addNodeFailure adds the failure of a node, and perhaps the eviction of its pods. These become unready first, because
// upstream marks them only after a missing heartbeat.
func (g *generator) addNodeFailure() {
	status := oneOf(g, corev1.ConditionFalse, corev1.ConditionUnknown)
	n := g.IntN(1000)
	g.add(fmt.Sprintf("a node fails with Ready=%s", status), func(r *run) {
		for _, chosen := range pick(find(r, func(node *corev1.Node) bool { return !hasFailed(node) }), n) {
			// Each comparison may pair the node with another one of upstream, so only its name on Tripod's side is kept.
			name := chosen[ours].Name
			readyPods := func() []twin[*corev1.Pod] {
				return find(r, func(pod *corev1.Pod) bool { return pod.Spec.NodeName == name && isReady(pod) })
			}
			for pods := readyPods(); len(pods) > 0; pods = readyPods() {
				r.report(pods[0], becomeUnready)
				r.settle(r.title(pods[0][ours]) + " is not ready")
			}
			for _, node := range named[*corev1.Node](r, name) {
				update(r, node, func(node *corev1.Node) { setNodeCondition(node, corev1.NodeReady, status) }, "status")
				r.settle(r.title(node[ours]))
			}
		}
	})
	if key := oneOf(g, "", "evict", corev1.TaintNodeOutOfService); key != "" {
		g.addNodeUpdate("taint a failed node with "+key+":NoExecute", hasFailed, func(node *corev1.Node) {
			setTaint(node, corev1.Taint{Key: key, Effect: corev1.TaintEffectNoExecute})
		})
	}
}
