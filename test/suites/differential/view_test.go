//go:build system

package differential

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// view is one side's state of a history, without the names that differ between sides and runs.
type view struct {
	items  []item // sorted
	bounds map[string]bounds
	// pending is what the side has still to do, or empty.
	pending string
	// transient is set if the last action may have caused pods that were withdrawn at once.
	transient bool
}

func compareItems(a, b item) int {
	return cmp.Or(cmp.Compare(a.title, b.title), cmp.Compare(a.body, b.body))
}

// view takes a snapshot. With anonymousNodes, the nodes are renamed in the order of their descriptions.
func (r *record) view(namespace string, anonymousNodes bool) view {
	v := view{bounds: maps.Clone(r.bounds)}
	for _, e := range r.entries {
		v.items = append(v.items, e.items...)
	}
	if slices.ContainsFunc(objectsOf[*appsv1.StatefulSet](v), func(set *appsv1.StatefulSet) bool { return set.DeletionTimestamp != nil }) {
		// Upstream's controller recreates the revision that the garbage collector has deleted.
		v.items = slices.DeleteFunc(v.items, func(it item) bool { return strings.HasPrefix(it.title, "ControllerRevision ") })
	}
	for pod, nodes := range r.feasible {
		v.items = append(v.items, item{title: "Feasible nodes of " + pod, body: nodes})
	}
	replacements := []string{namespace, placeholder}
	for hash, version := range r.versions {
		replacements = append(replacements, hash, version)
	}
	v.replace(replacements)
	if anonymousNodes {
		v.replace(v.nodeAliases(namespace))
	}
	slices.SortFunc(v.items, compareItems)
	return v
}

func (v view) replace(pairs []string) {
	replacer := strings.NewReplacer(pairs...)
	for i, it := range v.items {
		v.items[i].title, v.items[i].body = replacer.Replace(it.title), replacer.Replace(it.body)
	}
}

// nodeAliases returns pairs of old and new names. Two states that differ only by an exchange of nodes get equal views,
// which is needed because upstream updates the pods of a DaemonSet in a random order.
func (v view) nodeAliases(namespace string) (pairs []string) {
	var nodes []item
	for _, node := range objectsOf[*corev1.Node](v) {
		name := strings.Replace(node.Name, namespace, placeholder, 1)
		var parts []string
		for _, it := range v.items {
			if strings.Contains(it.title, name) {
				parts = append(parts, strings.ReplaceAll(it.body, name, ""))
			}
		}
		slices.Sort(parts)
		nodes = append(nodes, item{title: strings.Join(parts, "\n"), body: name})
	}
	slices.SortFunc(nodes, compareItems)
	for i, node := range nodes {
		pairs = append(pairs, node.body, fmt.Sprintf("node-%c", 'a'+i))
	}
	return pairs
}

func objectsOf[T object](v view) (objects []T) {
	for _, it := range v.items {
		if o, ok := it.object.(T); ok {
			objects = append(objects, o)
		}
	}
	return objects
}

// difference is a pair of views that do not match.
type difference struct {
	views twin[view]
	// lines has the lines that only one side has, each after the title of its item.
	lines twin[[]string]
	// violations are the exceeded bounds, and what a side has left undone.
	violations []string
}

// compare returns nil if both sides have settled in the same state, and Tripod has kept upstream's bounds.
func compare(views twin[view]) *difference {
	d := &difference{views: views, violations: compareBounds(views)}
	for i, v := range views {
		if v.pending != "" {
			d.violations = append(d.violations, sideNames[i]+" has not settled: "+v.pending)
		}
	}
	if slices.EqualFunc(views[ours].items, views[upstream].items, sameItem) {
		if len(d.violations) == 0 {
			return nil
		}
		return d
	}
	for i := range views {
		d.lines[i] = linesOnlyIn(views[i], views[1-i])
	}
	return d
}

func compareBounds(views twin[view]) (violations []string) {
	apps := slices.Concat(slices.Collect(maps.Keys(views[ours].bounds)), slices.Collect(maps.Keys(views[upstream].bounds)))
	slices.Sort(apps)
	for _, app := range slices.Compact(apps) {
		got, want := views[ours].bounds[app], views[upstream].bounds[app]
		if views[ours].transient {
			got.created -= got.withdrawn
			want.created -= want.withdrawn
		}
		if got.created != want.created {
			violations = append(violations, fmt.Sprintf("Tripod created %d pods of %s, and upstream %d", got.created, app, want.created))
		}
		if got.mostExisting > want.mostExisting+got.withdrawn {
			violations = append(violations, fmt.Sprintf("Tripod had up to %d pods of %s, and upstream %d", got.mostExisting, app, want.mostExisting))
		}
		if got.fewestAvailable < want.fewestAvailable {
			violations = append(violations, fmt.Sprintf("Tripod had only %d available pods of %s, and upstream %d", got.fewestAvailable, app, want.fewestAvailable))
		}
	}
	return violations
}

// linesOnlyIn returns the lines of a that b lacks. A surplus item is one line.
func linesOnlyIn(a, b view) (lines []string) {
	others := slices.Clone(b.items)
	take := func(match func(item) bool) (item, bool) {
		i := slices.IndexFunc(others, match)
		if i < 0 {
			return item{}, false
		}
		other := others[i]
		others = slices.Delete(others, i, i+1)
		return other, true
	}
	unmatched := slices.DeleteFunc(slices.Clone(a.items), func(it item) bool {
		_, found := take(func(other item) bool { return sameItem(it, other) })
		return found
	})
	for _, it := range unmatched {
		other, found := take(func(other item) bool { return other.title == it.title })
		if !found {
			lines = append(lines, it.title+": exists")
			continue
		}
		otherLines := strings.Split(other.body, "\n")
		for line := range strings.SplitSeq(it.body, "\n") {
			if i := slices.Index(otherLines, line); i >= 0 {
				otherLines = slices.Delete(otherLines, i, i+1)
			} else {
				lines = append(lines, it.title+": "+line)
			}
		}
	}
	return lines
}

func (d *difference) String() string {
	report := slices.Clone(d.violations)
	for i, lines := range d.lines {
		for _, line := range lines {
			report = append(report, fmt.Sprintf("only %-8s  %s", sideNames[i], line))
		}
	}
	return strings.Join(report, "\n")
}
