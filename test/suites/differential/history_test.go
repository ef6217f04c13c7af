//go:build system

package differential

import (
	"fmt"
	"math/rand/v2"
	"slices"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// step is one event of a history. It does nothing if its object is missing, so any subset of a history is a history.
type step struct {
	number int
	text   string
	apply  func(*run)
}

type history struct {
	seed   int
	family string
	steps  []step
}

func (h history) filter(keep func(step) bool) history {
	h.steps = slices.DeleteFunc(slices.Clone(h.steps), func(s step) bool { return !keep(s) })
	return h
}

const daemonSetFamily = "DaemonSet"

// families take turns by seed. Each adds the steps of one history to a generator.
var families = []struct {
	name     string
	generate func(*generator)
}{
	{"Deployment", deploymentHistory},
	{"StatefulSet", statefulSetHistory},
	{daemonSetFamily, daemonSetHistory},
	{"Job", jobHistory},
	{"scheduler", schedulerHistory},
	{"mixed", mixedHistory},
	{"CronJob", cronJobHistory},
	{"quota", quotaHistory},
	{"storage", storageHistory},
}

type generator struct {
	*rand.Rand
	steps []step
	// templates are the versions of the history's pod template. A workload that returns to one rolls back.
	templates []corev1.PodTemplateSpec
}

func generate(seed int) history {
	family := families[seed%len(families)]
	g := &generator{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
	g.drawTemplates()
	family.generate(g)
	return history{seed: seed, family: family.name, steps: g.steps}
}

func (g *generator) add(text string, apply func(*run)) {
	g.steps = append(g.steps, step{number: len(g.steps), text: text, apply: apply})
}

// choice adds steps, and is drawn in proportion to its weight.
type choice struct {
	weight int
	add    func()
}

func (g *generator) repeat(times int, choices ...choice) {
	var urn []func()
	for _, c := range choices {
		urn = append(urn, slices.Repeat([]func(){c.add}, c.weight)...)
	}
	for range times {
		oneOf(g, urn...)()
	}
}

func oneOf[T any](g *generator, values ...T) T { return values[g.IntN(len(values))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

// between returns a number from low to high, inclusive.
func (g *generator) between(low, high int32) int32 { return low + g.Int32N(high-low+1) }

// amount returns a positive number or percentage of pods.
func (g *generator) amount() *intstr.IntOrString {
	return new(intstr.Parse(oneOf(g, "1", "1", "2", "3", "10%", "34%", "50%", "100%")))
}

// pick returns at most one of the candidates. Steps draw n in advance, because only a run knows the candidates.
func pick[T any](candidates []T, n int) []T {
	if len(candidates) == 0 {
		return nil
	}
	return candidates[n%len(candidates):][:1]
}

// addCreate adds a step that creates an object, unless it exists.
func addCreate[T object](g *generator, o T) {
	g.add(fmt.Sprintf("create %s %s", kindName(o), toJSON(o)), func(r *run) {
		if len(named[T](r, o.GetName())) == 0 {
			r.create(o)
			r.settle()
		}
	})
}

// addDelete adds a step that deletes an object with a random propagation policy.
func addDelete[T object](g *generator, name string) {
	policy := oneOf(g, metav1.DeletePropagationBackground, metav1.DeletePropagationForeground, metav1.DeletePropagationOrphan)
	if name == serviceName { // The garbage collector and the controller would race for an orphaned EndpointSlice.
		policy = metav1.DeletePropagationBackground
	}
	g.add(fmt.Sprintf("delete %s %s (%s)", kindName(*new(T)), name, policy), func(r *run) {
		for _, o := range named[T](r, name) {
			if o[ours].GetDeletionTimestamp() == nil {
				remove(r, o, metav1.DeleteOptions{PropagationPolicy: &policy})
				r.settle()
			}
		}
	})
}

// addSet adds a step that replaces a field of an object's spec, if all conditions hold.
func addSet[T object, V any](g *generator, name, field string, value V, conditions ...func(*run, T) bool) {
	g.add(fmt.Sprintf("set %s of %s %s to %s", field, kindName(*new(T)), name, toJSON(value)), func(r *run) {
		for _, o := range named[T](r, name) {
			if o[ours].GetDeletionTimestamp() == nil && !slices.ContainsFunc(conditions, func(holds func(*run, T) bool) bool { return !holds(r, o[ours]) }) {
				setField(r, o, field, value)
			}
		}
	})
}

// setField replaces a field of the spec, and waits for the result.
func setField[T object, V any](r *run, o twin[T], field string, value V) {
	patch(r, o, types.JSONPatchType, fmt.Sprintf(`[{"op":"add","path":"/spec/%s","value":%s}]`, field, toJSON(value)))
	// A Deployment spreads a new size over its ReplicaSets, and may take the pods back in the next step of its rollout.
	r.transient = kindName(o[ours]) == "Deployment"
	r.settle()
}

// mixedHistory lets three workloads share nodes, a Service and a disruption budget.
func mixedHistory(g *generator) {
	g.addNodes(3)
	addCreate(g, g.deployment())
	addCreate(g, g.statefulSet())
	addCreate(g, g.job())
	addCreate(g, g.service(web))
	addCreate(g, g.budget(oneOf(g, web, db, "")))
	g.addProgress()
	g.repeat(14,
		choice{2, g.editDeployment}, choice{2, g.editStatefulSet}, choice{1, g.editJob},
		choice{2, func() { g.editService(oneOf(g, web, db)) }}, choice{2, func() { g.editBudget(oneOf(g, web, db, "")) }},
		choice{3, g.addProgress}, choice{4, g.addPodEvent}, choice{5, g.addNodeEvent},
	)
}
