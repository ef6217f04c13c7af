package application

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"text/template"

	"helm.sh/helm/v4/pkg/chart/common"
	commonutil "helm.sh/helm/v4/pkg/chart/common/util"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	release "helm.sh/helm/v4/pkg/release/v1"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"helm.sh/helm/v4/pkg/strvals"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/textfile"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// renderedChart is a chart as Helm renders it for one kind of operation.
type renderedChart struct {
	crds    []object
	objects []applications.ChartObject // ordinary objects, and then hooks
	lookups []string                   // the kind and name of each object that the templates looked up
	calls   []generatedvalues.Call
}

// chartContents renders a chart for an installation and for an upgrade. A chart that renders the same both times and has neither
// hooks nor crds/ becomes plain manifests.
func (r Recipe) chartContents(ctx context.Context, source string) (sourceContents, error) {
	functions := repeatableFunctions()
	install, err := r.render(ctx, source, applications.ForInstall, functions)
	if err != nil {
		return sourceContents{}, err
	}
	quiet := r
	quiet.Notice = func(string) {}
	again, err := quiet.render(ctx, source, applications.ForInstall, functions)
	if err != nil {
		return sourceContents{}, err
	}
	c := applications.Chart{Release: r.releaseName(), Namespace: cmp.Or(r.Namespace, "default"), CRDs: install.crds, HookTimeout: metav1.Duration{Duration: r.HookTimeout}}
	upgrade, err := quiet.render(ctx, source, applications.ForUpgrade, functions)
	pairs := [][2]renderedChart{{install, again}}
	if err == nil {
		var upgradeAgain renderedChart
		upgradeAgain, err = quiet.render(ctx, source, applications.ForUpgrade, functions)
		pairs = append(pairs, [2]renderedChart{upgrade, upgradeAgain})
	}
	if ctx.Err() != nil {
		return sourceContents{}, ctx.Err()
	}
	if errors.Is(err, inputlimit.ErrExceeded) {
		return sourceContents{}, err
	}
	if err != nil { // Some charts refuse an upgrade unless they are given the passwords of the installation.
		r.printNotice("this package can be installed, but cannot upgrade an earlier version: %v", err)
		c.UpgradeError, upgrade, pairs = err.Error(), install, pairs[:1]
	}
	if c.Calls, err = randomCalls(pairs[0], pairs[len(pairs)-1]); err != nil {
		return sourceContents{}, err
	}
	c.Objects = mergeRenderings(install.objects, upgrade.objects)
	kept := valuesToKeep(pairs...)
	r.printRandomObjects(install, again, kept)
	c.Generated = make([][]byte, len(kept))
	for i, value := range kept {
		c.Generated[i] = []byte(value)
	}

	all := slices.Clone(c.CRDs)
	for _, o := range c.Objects {
		all = append(all, o.Object)
	}
	if len(c.CRDs) == 0 && c.UpgradeError == "" && !slices.ContainsFunc(c.Objects, func(o applications.ChartObject) bool { return o.Hook != nil || o.Only != "" }) {
		return sourceContents{documents: all, objects: all}, nil
	}
	document, err := c.Document()
	return sourceContents{documents: []object{document}, objects: all}, err
}

func (r Recipe) releaseName() string { return cmp.Or(r.ReleaseName, r.Name) }

func sameObjectAs(o applications.ChartObject) func(applications.ChartObject) bool {
	return func(other applications.ChartObject) bool {
		return o.Object.GetName() == other.Object.GetName() && reflect.DeepEqual(o, other)
	}
}

// mergeRenderings merges the install and upgrade renderings, preserving the order of each. Common objects appear once,
// and the others are marked with their rendering.
func mergeRenderings(install, upgrade []applications.ChartObject) (merged []applications.ChartObject) {
	add := func(only applications.Rendering, objects ...applications.ChartObject) {
		for _, o := range objects {
			o.Only = only
			merged = append(merged, o)
		}
	}
	for _, o := range install {
		i := slices.IndexFunc(upgrade, sameObjectAs(o))
		if i < 0 {
			add(applications.ForInstall, o)
			continue
		}
		add(applications.ForUpgrade, upgrade[:i]...)
		add("", o)
		upgrade = upgrade[i+1:]
	}
	add(applications.ForUpgrade, upgrade...)
	return merged
}

// maxRenderAttempts ends the search for an unambiguous rendering. Some passwords never need an escape.
const maxRenderAttempts = 20

// render draws the chart's random values again while a site could not tell a password from its escaped copy.
func (r Recipe) render(ctx context.Context, source string, rendering applications.Rendering, functions template.FuncMap) (renderedChart, error) {
	for attempt := 1; ; attempt++ {
		out, err := r.renderOnce(ctx, source, rendering, functions)
		if err != nil || attempt == maxRenderAttempts || !generatedvalues.HasAmbiguousEscape(out.calls) {
			return out, err
		}
		r.Notice = func(string) {}
	}
}

func (r Recipe) renderOnce(ctx context.Context, source string, rendering applications.Rendering, functions template.FuncMap) (out renderedChart, err error) {
	values, err := r.loadValues()
	if err != nil {
		return out, err
	}
	c, err := r.loadChart(source, values)
	if err != nil {
		return out, err
	}
	for _, crd := range c.CRDObjects() {
		if out.crds, err = appendParsedObjects(out.crds, crd.File.Data); err != nil {
			return out, fmt.Errorf("%s: %w", crd.Filename, err)
		}
	}
	kubernetes, err := common.ParseKubeVersion(r.Kubernetes)
	if err != nil {
		return out, fmt.Errorf("parse the Kubernetes version: %w", err)
	}
	cluster := &common.Capabilities{KubeVersion: *kubernetes, APIVersions: r.servedAPIs(out.crds), HelmVersion: common.DefaultCapabilities.HelmVersion}
	options := common.ReleaseOptions{Name: r.releaseName(), Namespace: cmp.Or(r.Namespace, "default"), Revision: 1, IsInstall: true}
	if rendering == applications.ForUpgrade {
		options.Revision, options.IsInstall, options.IsUpgrade = 2, false, true
	}
	top, err := commonutil.ToRenderValues(c, values, options, cluster)
	if err != nil {
		return out, err
	}
	functions = maps.Clone(functions)
	var lookups []string // Templates that exceed a limit may still add to it after this function has returned.
	functions["lookup"] = func(_, kind, _, name string) map[string]any {
		lookups = append(lookups, kind+" "+name)
		return map[string]any{}
	}
	var recorder generatedvalues.Recorder
	recorder.Wrap(functions)
	files, err := executeTemplates(ctx, func() (map[string]string, error) {
		return engine.Engine{CustomTemplateFuncs: functions}.RenderWithContext(ctx, c, top)
	})
	if err != nil {
		return out, err
	}
	out.lookups, out.calls = lookups, recorder.Calls
	maps.DeleteFunc(files, func(name, _ string) bool { return strings.HasSuffix(name, "NOTES.txt") })
	if err := checkRenderedLimits(files); err != nil {
		return out, err
	}
	hooks, manifests, err := releaseutil.SortManifests(files, nil, releaseutil.InstallOrder)
	if err != nil {
		return out, err
	}
	var ordinary []object
	for _, m := range manifests {
		if ordinary, err = appendParsedObjects(ordinary, []byte(m.Content+"\n")); err != nil {
			return out, fmt.Errorf("%s: %w", m.Name, err)
		}
	}
	var hookObjects []applications.ChartObject
	for _, h := range hooks {
		if hookObjects, err = r.appendHook(hookObjects, h); err != nil {
			return out, fmt.Errorf("%s: %w", h.Path, err)
		}
	}
	if len(out.crds)+len(ordinary)+len(hookObjects) == 0 && rendering == applications.ForInstall {
		return out, errNoObject
	}
	if ordinary, err = r.normalize(ordinary); err != nil {
		return out, err
	}
	for _, o := range ordinary {
		out.objects = append(out.objects, applications.ChartObject{Object: o})
	}
	out.objects = append(out.objects, hookObjects...)
	for _, o := range out.crds {
		o.SetNamespace(cmp.Or(o.GetNamespace(), r.Namespace))
	}
	return out, nil
}

func (r Recipe) loadValues() (map[string]any, error) {
	all := map[string]any{}
	for _, file := range r.Values {
		text, err := inputlimit.File.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("--values: %w", err)
		}
		if text = textfile.Normalize(text); !bytes.HasSuffix(text, []byte("\n")) {
			text = append(text, '\n') // The YAML reader drops an unterminated last line that exactly fills its buffer.
		}
		if err := yamlfile.CheckStream(text); err != nil {
			return nil, fmt.Errorf("--values %s: %w", file, err)
		}
		values, err := loader.LoadValues(bytes.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf("--values %s: %w", file, yamlfile.WithWhitespaceHint(err, text))
		}
		all = loader.MergeMaps(all, values)
	}
	for _, set := range r.Set {
		if err := strvals.ParseInto(set, all); err != nil {
			return nil, fmt.Errorf("--set takes KEY=VALUE: %w", err)
		}
	}
	return all, nil
}

// loadChart reads a chart and the subcharts that values enable.
func (r Recipe) loadChart(source string, values map[string]any) (*chart.Chart, error) {
	if err := checkChartLimits(source); err != nil {
		return nil, err
	}
	c, err := loader.Load(source)
	if err != nil {
		return nil, err
	}
	if c.Metadata.Type == "library" {
		return nil, errors.New("a library chart has no objects: specify a chart that uses it")
	}
	if wants := c.Metadata.KubeVersion; wants != "" && !chartutil.IsCompatibleRange(wants, r.Kubernetes) {
		return nil, fmt.Errorf("the chart is for Kubernetes %s, but this release has %s: use another version of the chart", wants, r.Kubernetes)
	}
	for _, d := range c.Metadata.Dependencies {
		if !slices.ContainsFunc(c.Dependencies(), func(sub *chart.Chart) bool { return sub.Name() == d.Name }) {
			return nil, fmt.Errorf("the dependency %s is missing from charts/: run `helm dependency build`", d.Name)
		}
	}
	return c, chartutil.ProcessDependencies(c, values)
}

// appendHook adds the objects of a hook, unless only `helm test` would run it.
func (r Recipe) appendHook(all []applications.ChartObject, h *release.Hook) ([]applications.ChartObject, error) {
	hook := &applications.Hook{Weight: h.Weight}
	for _, event := range h.Events {
		if event != release.HookTest {
			hook.Events = append(hook.Events, event.String())
		}
	}
	if len(hook.Events) == 0 {
		r.printNotice("%s %s is left out: it is a hook for %v", h.Kind, h.Name, h.Events)
		return all, nil
	}
	for _, policy := range h.DeletePolicies {
		hook.DeletePolicies = append(hook.DeletePolicies, policy.String())
	}
	objects, err := applications.Parse([]byte(h.Manifest + "\n"))
	for _, o := range objects {
		o.SetNamespace(cmp.Or(o.GetNamespace(), r.Namespace))
		all = append(all, applications.ChartObject{Hook: hook, Object: o})
	}
	return all, err
}

// stableAPIVersionPattern matches GA API versions, which are served by default. client-go also knows alpha and beta versions.
var stableAPIVersionPattern = regexp.MustCompile(`^v[0-9]+$`)

// servedAPIs returns the API versions and kinds that discovery would list once the chart's CRDs are installed.
func (r Recipe) servedAPIs(crds []object) common.VersionSet {
	all := slices.Clone(r.APIVersions)
	add := func(groupVersion, kind string) { all = append(all, groupVersion, groupVersion+"/"+kind) }
	for kind, t := range scheme.Scheme.AllKnownTypes() {
		if _, isObject := t.FieldByName("ObjectMeta"); isObject && stableAPIVersionPattern.MatchString(kind.Version) {
			add(kind.GroupVersion().String(), kind.Kind)
		}
	}
	add("apiextensions.k8s.io/v1", "CustomResourceDefinition")
	add("apiregistration.k8s.io/v1", "APIService")
	for _, version := range []string{"v1", "v1beta1"} {
		add("metrics.k8s.io/"+version, "NodeMetrics")
		add("metrics.k8s.io/"+version, "PodMetrics")
	}
	for _, version := range []string{"v1alpha2", "v1beta1"} {
		add("policy.networking.k8s.io/"+version, "ClusterNetworkPolicy")
	}
	for _, d := range crds {
		group, _, _ := unstructured.NestedString(d.Object, "spec", "group")
		kind, _, _ := unstructured.NestedString(d.Object, "spec", "names", "kind")
		versions, _, _ := unstructured.NestedSlice(d.Object, "spec", "versions")
		for _, v := range versions {
			if v, _ := v.(map[string]any); v["served"] == true {
				add(fmt.Sprint(group, "/", v["name"]), kind)
			}
		}
	}
	for _, given := range r.APIVersions {
		if parts := strings.Split(given, "/"); len(parts) == 3 {
			add(parts[0]+"/"+parts[1], parts[2])
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}
