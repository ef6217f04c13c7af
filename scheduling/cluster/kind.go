package cluster

import (
	"slices"

	"k8s.io/apimachinery/pkg/labels"
)

// Kind is a set of pods on nodes that no selector in use tells apart.
type Kind struct {
	Namespace string
	Labels    labels.Set // those that a selector in use looks at
	Terms     *Terms     // nil where they have none
	// Terminating pods are being deleted: they still count for affinity, but not
	// for spreading.
	Terminating bool

	id       string
	nodes    map[int32]int32 // how many, by slot
	counters []weighted
}

type weighted struct {
	counter *Counter
	weight  int64
}

// LabelsInUse are those of the labels that a selector in use looks at, and a text
// that is equal for equal ones.
func (c *Cluster) LabelsInUse(l labels.Set) (labels.Set, string) {
	out := labels.Set{}
	for k, v := range l {
		if c.labelKeys[k] {
			out[k] = v
		}
	}
	return out, string(c.appendLabelsInUse(nil, l))
}

// appendLabelsInUse appends the text of LabelsInUse.
func (c *Cluster) appendLabelsInUse(text []byte, l labels.Set) []byte {
	keys := make([]string, 0, 16)
	for k := range l {
		if c.labelKeys[k] {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	for _, k := range keys {
		text = append(append(text, k...), '=')
		text = append(append(text, l[k]...), ',')
	}
	return text
}

// LookAt makes selectors over these label keys possible: pods that differ in them
// are told apart from now on.
func (c *Cluster) LookAt(keys ...string) {
	var added []string
	for _, k := range keys {
		if !c.labelKeys[k] {
			c.labelKeys[k], added = true, append(added, k)
		}
	}
	if len(added) > 0 {
		c.rekind(added)
	}
}

// LookAtTerms does so for the terms of a pod.
func (c *Cluster) LookAtTerms(t *Terms) {
	if t != nil {
		t.each(func(t *Term) { c.LookAt(t.Keys()...) })
	}
}

// kindOf finds or makes the kind of a pod.
func (c *Cluster) kindOf(p *Pod) *Kind {
	meta := p.Meta()
	namespace, terminating := meta.GetNamespace(), meta.GetDeletionTimestamp() != nil
	text := c.appendLabelsInUse(make([]byte, 0, 256), meta.GetLabels())
	if terminating {
		text = append(text, '!')
	}
	if p.Terms != nil {
		for i, l := range [][]Term{p.Terms.Near, p.Terms.Away, p.Terms.PreferNear, p.Terms.PreferAway} {
			text = append(text, byte('0'+i))
			for j := range l {
				text = append(append(text, l[j].id...), ';')
			}
		}
	}
	k := c.kinds[namespace][string(text)]
	if k == nil {
		id := string(text)
		set, _ := c.LabelsInUse(meta.GetLabels())
		k = &Kind{Namespace: namespace, Labels: set, Terms: p.Terms, Terminating: terminating, id: id, nodes: map[int32]int32{}}
		for _, x := range c.counters {
			k.match(x)
		}
		if c.kinds[namespace] == nil {
			c.kinds[namespace] = map[string]*Kind{}
		}
		c.kinds[namespace][id] = k
	}
	return k
}

func (k *Kind) match(x *Counter) {
	if w := x.spec.Weigh(k); w != 0 {
		k.counters = append(k.counters, weighted{x, w})
		x.kinds[k] = w
	}
}

// enter counts a pod for its kind and so for every counter.
func (c *Cluster) enter(p *Pod, n *Node) {
	for _, claim := range p.Claims {
		c.claims[claim]++
	}
	p.kind = c.kindOf(p)
	p.kind.nodes[n.slot]++
	for _, w := range p.kind.counters {
		w.counter.add(n, w.weight)
	}
}

func (c *Cluster) leave(p *Pod, n *Node) {
	for _, claim := range p.Claims {
		if c.claims[claim]--; c.claims[claim] == 0 {
			delete(c.claims, claim)
		}
	}
	k := p.kind
	p.kind = nil
	if k.nodes[n.slot]--; k.nodes[n.slot] == 0 {
		delete(k.nodes, n.slot)
	}
	for _, w := range k.counters {
		w.counter.add(n, -w.weight)
	}
	if len(k.nodes) == 0 {
		for _, w := range k.counters {
			delete(w.counter.kinds, k)
		}
		if delete(c.kinds[k.Namespace], k.id); len(c.kinds[k.Namespace]) == 0 {
			delete(c.kinds, k.Namespace)
		}
	}
}

// The sets of topology keys that are kept of terms.
const (
	requiredAway = 0
	otherTerms   = 1
)

// countTerms keeps the sets for a pod that came or went. A supposition does not:
// what it takes away for a moment others must still be held to.
func (c *Cluster) countTerms(t *Terms, by int) {
	if t == nil {
		return
	}
	if by > 0 {
		c.LookAtTerms(t)
	}
	count := func(set int, l []Term) {
		for i := range l {
			m, key := c.termKeys[set], l[i].TopologyKey
			was := m[key]
			if m[key] = was + by; m[key] == 0 {
				delete(m, key)
			}
			if was == 0 {
				c.epoch++ // pods must be held to a key that they were not
			}
		}
	}
	count(requiredAway, t.Away)
	count(otherTerms, t.Near)
	count(otherTerms, t.PreferNear)
	count(otherTerms, t.PreferAway)
}

// AwayKeys are the topology keys of required anti-affinity of pods on nodes.
func (c *Cluster) AwayKeys() []string { return sortedKeys(c.termKeys[requiredAway]) }

// PreferenceKeys are the topology keys of the other terms of pods on nodes.
func (c *Cluster) PreferenceKeys() []string { return sortedKeys(c.termKeys[otherTerms]) }

func sortedKeys(m map[string]int) []string {
	out := make([]string, 0, len(m))
	for k := range m {
		out = append(out, k)
	}
	slices.Sort(out)
	return out
}

// rekind regroups the pods that have one of the label keys.
func (c *Cluster) rekind(keys []string) {
	c.epoch++
	for _, n := range c.nodes {
		for _, p := range n.Pods {
			if slices.ContainsFunc(keys, labels.Set(p.Meta().GetLabels()).Has) {
				c.leave(p, n)
				c.enter(p, n)
			}
		}
		for uid, packed := range n.packed {
			if slices.ContainsFunc(keys, labels.Set(packed.row.Labels).Has) {
				p := packed.unpack()
				c.leave(p, n)
				c.enter(p, n)
				n.packed[uid] = p.packedPod
			}
		}
	}
}

// rematch asks the counters that may depend on the labels of namespaces anew which kinds they count.
func (c *Cluster) rematch() {
	c.epoch++
	for _, x := range c.counters {
		if x.spec.Namespace == "" {
			x.unlinkKinds()
			x.linkKinds()
		}
	}
}
