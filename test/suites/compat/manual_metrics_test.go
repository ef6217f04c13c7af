//go:build system

package main

import (
	"errors"
	"fmt"
	"go/ast"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"

	"github.com/tripod-cluster/tripod/internal/testsupport/docgen"
	"github.com/tripod-cluster/tripod/nodeagent/stats"
)

// A metric is one row of the metrics reference.
type metric struct {
	name, kind, help string
	labels           []string
}

// TestManual_MetricsReferenceIsCurrent fills the blocks of the two metrics pages. A block's name lists the packages
// whose metrics it shows, and every package that defines a metric must be in one block.
func TestManual_MetricsReferenceIsCurrent(t *testing.T) {
	unlisted, err := metricsBySource(currentTree(t))
	if err != nil {
		t.Fatal(err)
	}
	table := func(block string) (string, error) {
		var metrics []metric
		for _, source := range strings.Fields(block) {
			if len(unlisted[source]) == 0 {
				return "", fmt.Errorf("%s defines no metrics, or is already in another block", source)
			}
			metrics = append(metrics, unlisted[source]...)
			delete(unlisted, source)
		}
		return metricTable(metrics), nil
	}
	for _, name := range []string{"metrics-controld.md", "metrics-noded.md"} {
		comparePage(t, name, func(page string) (string, error) { return docgen.FillBlocks(page, table) })
	}
	for source := range unlisted {
		t.Errorf("the manual lacks the metrics of %s: add it to the name of a generated block in docs/reference/metrics-controld.md or docs/reference/metrics-noded.md, and run `make docs`", source)
	}
}

// metricTable returns one row for each name. A metric that is defined more than once has the labels of all definitions.
func metricTable(metrics []metric) string {
	byName := map[string]metric{}
	for _, m := range metrics {
		m.labels = slices.Concat(m.labels, byName[m.name].labels)
		byName[m.name] = m
	}
	table := docgen.Header("Metric", "Type", "Labels", "Help")
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		m, labels := byName[name], ""
		if len(m.labels) > 0 {
			labels = "`" + strings.Join(slices.Compact(slices.Sorted(slices.Values(m.labels))), "`, `") + "`"
		}
		table += docgen.Row("`"+name+"`", m.kind, labels, docgen.Escape(m.help))
	}
	return table
}

// metricsBySource returns the metrics that each package defines.
//
// nodeagent/stats builds its labels at run time, so its two endpoints are rendered for a sample node instead. They
// are returned as nodeagent/stats.CAdvisor and nodeagent/stats.Resource.
func metricsBySource(tree *sourceTree) (map[string][]metric, error) {
	packages, err := metricPackages(tree)
	if err != nil {
		return nil, err
	}
	var node stats.Node
	fillWithSampleValues(reflect.ValueOf(&node).Elem())
	cadvisor, resource := familyMetrics(stats.CAdvisor(&node)), familyMetrics(stats.Resource(&node))
	rendered := slices.Concat(cadvisor, resource)
	out := map[string][]metric{"nodeagent/stats.CAdvisor": cadvisor, "nodeagent/stats.Resource": resource}
	var errs []error
	for _, p := range packages {
		e := newEvaluator(p)
		for _, d := range definedMetrics(e) {
			if p.path() == "nodeagent/stats" {
				if !slices.ContainsFunc(rendered, func(m metric) bool { return m.name == d.name }) {
					errs = append(errs, fmt.Errorf("the sample node does not produce the metric %s: extend fillWithSampleValues", d.name))
				}
				continue
			}
			m := describeMetric(e, d)
			if strings.Contains(m.name, unknownValue) || m.kind == unknownValue || m.help == unknownValue || slices.Contains(m.labels, unknownValue) {
				errs = append(errs, fmt.Errorf("%s: cannot read the parts marked %s of the metric %+v from the source: use constants, or extend describeMetric",
					tree.fset.Position(d.node.Pos()), unknownValue, m))
			}
			out[p.path()] = append(out[p.path()], m)
		}
	}
	return out, errors.Join(errs...)
}

// fillWithSampleValues sets every number to 1, allocates every pointer and gives every slice one element.
func fillWithSampleValues(v reflect.Value) {
	switch {
	case !v.CanSet():
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fillWithSampleValues(v.Elem())
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fillWithSampleValues(v.Index(0))
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			fillWithSampleValues(v.Field(i))
		}
	}
}

func familyMetrics(families []*dto.MetricFamily) []metric {
	var out []metric
	for _, f := range families {
		m := metric{name: f.GetName(), kind: strings.ToLower(f.GetType().String()), help: f.GetHelp()}
		for _, series := range f.GetMetric() {
			for _, label := range series.GetLabel() {
				m.labels = append(m.labels, label.GetName())
			}
		}
		out = append(out, m)
	}
	return out
}

// describeMetric reads a metric's type, help and labels from its definition. What it cannot determine is unknownValue.
func describeMetric(e *evaluator, d metricDefinition) metric {
	p := e.pkg
	m := metric{name: d.name}
	if call, ok := d.node.(*ast.CallExpr); ok { // NewDesc(name, help, labels, constLabels)
		m.kind, m.help = descriptorKind(e, d), uniqueStringValue(e, call.Args[1], d.variableValues)
		m.labels = slices.Concat(labelNames(e, call.Args[2], d.variableValues), labelNames(e, call.Args[3], d.variableValues))
		if p.path() == "etcdapi" && slices.Contains(m.labels, unknownValue) {
			m.labels = alternatingLabelNames(e, d.variableValues)
		}
		return m
	}
	m.kind, m.help = unknownValue, uniqueStringValue(e, p.fieldValue(d.node, "Help"), d.variableValues)
	m.labels = labelNames(e, p.fieldValue(d.node, "ConstLabels"), d.variableValues)
	p.inspect(func(n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok || len(call.Args) == 0 || call.Args[0] != d.node {
			return
		}
		if constructor, ok := strings.CutPrefix(p.calleeName(call), prometheusPackage+".New"); ok { // such as NewGaugeVec
			kind, isVector := strings.CutSuffix(strings.TrimSuffix(constructor, "Func"), "Vec")
			m.kind = strings.ToLower(kind)
			if isVector {
				m.labels = append(m.labels, labelNames(e, call.Args[1], d.variableValues)...)
			}
		}
	})
	return m
}

// uniqueStringValue returns the value of a string expression, or unknownValue unless it has exactly one.
func uniqueStringValue(e *evaluator, x ast.Expr, bound variableBindings) string {
	if solutions := e.valueCombinations(bound, x); len(solutions) == 1 {
		return solutions[0].values[0]
	}
	return unknownValue
}

// resolveVariable returns the expression that a variable is bound to, or x if x is no variable with a single value.
func resolveVariable(e *evaluator, x ast.Expr, bound variableBindings) ast.Expr {
	if name, ok := x.(*ast.Ident); ok {
		variable := e.pkg.info.Uses[name]
		if value := bound[variable]; value != nil {
			return value
		}
		if alternatives := e.bindings[variable]; len(alternatives) == 1 && alternatives[0][variable] != nil {
			return alternatives[0][variable]
		}
	}
	return x
}

// labelNames returns the elements of a list of strings, or the keys of a map.
func labelNames(e *evaluator, x ast.Expr, bound variableBindings) []string {
	p := e.pkg
	if x == nil || p.info.Types[x].IsNil() {
		return nil
	}
	var names []string
	switch x := x.(type) {
	case *ast.CompositeLit:
		for _, element := range x.Elts {
			if pair, ok := element.(*ast.KeyValueExpr); ok {
				element = pair.Key
			}
			names = append(names, uniqueStringValue(e, element, bound))
		}
		return names
	case *ast.CallExpr: // a function that consists of a return statement
		if f, ok := p.functions()[p.callee(x)]; ok && len(f.body.List) == 1 {
			if r, ok := f.body.List[0].(*ast.ReturnStmt); ok {
				return labelNames(e, r.Results[0], bound)
			}
		}
	case *ast.Ident:
		value := resolveVariable(e, x, bound)
		if value == x {
			break
		}
		p.inspect(func(n ast.Node) { // x[KEY] adds a key to a map
			if index, ok := n.(*ast.IndexExpr); ok {
				if name, ok := index.X.(*ast.Ident); ok && p.info.Uses[name] == p.info.Uses[x] {
					names = append(names, uniqueStringValue(e, index.Index, bound))
				}
			}
		})
		return append(names, labelNames(e, value, bound)...)
	}
	return []string{unknownValue}
}

// alternatingLabelNames returns the names in a variadic parameter "labels" that has names and values in turn.
func alternatingLabelNames(e *evaluator, bound variableBindings) []string {
	for variable, value := range bound {
		if arguments, ok := value.(*ast.CompositeLit); ok && variable.Name() == "labels" {
			var names []string
			for pair := range slices.Chunk(arguments.Elts, 2) {
				names = append(names, uniqueStringValue(e, pair[0], bound))
			}
			return names
		}
	}
	return []string{unknownValue}
}

// descriptorKind returns the type that MustNewConstMetric is given for a descriptor. If no call names the descriptor
// directly, the package's calls that name no descriptor directly must agree on a type.
func descriptorKind(e *evaluator, d metricDefinition) string {
	p := e.pkg
	initializers := map[string]ast.Expr{} // of the variables that var declares
	p.inspect(func(n ast.Node) {
		if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == len(spec.Names) {
			for i, name := range spec.Names {
				initializers[name.Name] = spec.Values[i]
			}
		}
	})
	direct, indirect := map[string]bool{}, map[string]bool{}
	p.inspect(func(n ast.Node) {
		call, ok := n.(*ast.CallExpr)
		if !ok || p.calleeName(call) != prometheusPackage+".MustNewConstMetric" {
			return
		}
		kind := unknownValue
		if value := p.info.Types[resolveVariable(e, call.Args[1], d.variableValues)].Value; value != nil {
			kind = map[string]string{"1": "counter", "2": "gauge", "3": "untyped"}[value.String()] // prometheus.ValueType
		}
		descriptor := call.Args[0]
		if name, ok := descriptor.(*ast.Ident); ok {
			descriptor = initializers[name.Name]
		}
		if descriptor == d.node {
			direct[kind] = true
		} else if _, isOther := descriptor.(*ast.CallExpr); !isOther {
			indirect[kind] = true
		}
	})
	for _, kinds := range []map[string]bool{direct, indirect} {
		if len(kinds) == 1 {
			return slices.Collect(maps.Keys(kinds))[0]
		}
	}
	return unknownValue
}

// TestMetricsBySource_ReadsEachStyleOfDefinition has one released metric for each way in which the source defines them.
func TestMetricsBySource_ReadsEachStyleOfDefinition(t *testing.T) {
	bySource, err := metricsBySource(currentTree(t))
	if err != nil {
		t.Fatal(err)
	}
	got := metricTable(slices.Concat(slices.Collect(maps.Values(bySource))...))
	for style, want := range map[string]string{
		"labels in a variable":        "| `tripod_controller_panics_total` | counter | `controller` |",
		"variadic labels":             "| `kubelet_terminated_containers_total` | counter | `container_type`, `exit_code`, `reason` |",
		"no variadic labels":          "| `kubelet_started_user_namespaced_pods_total` | counter |  |",
		"constant labels":             "| `prober_probe_total` | counter | `container`, `namespace`, `pod`, `pod_uid`, `probe_type`, `result` |",
		"descriptor in a variable":    "| `tripod_bgp_session_drops_total` | counter | `peer` |",
		"descriptor in a field":       "| `pv_collector_bound_pv_count` | gauge | `storage_class` |",
		"label names with values":     "| `etcd_server_id` | gauge | `server_id` |",
		"type in a parameter":         "| `etcd_mvcc_put_total` | counter |  |",
		"rendered from a sample node": "| `pod_cpu_usage_seconds_total` | counter | `namespace`, `pod` |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("%s: got no such row, want %q", style, want)
		}
	}
}
