package application

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"helm.sh/helm/v4/pkg/chart/common"
	commonutil "helm.sh/helm/v4/pkg/chart/common/util"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	release "helm.sh/helm/v4/pkg/release/v1"
	releaseutil "helm.sh/helm/v4/pkg/release/v1/util"
	"helm.sh/helm/v4/pkg/strvals"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes/scheme"
)

// chart renders one as for a first installation. It does so twice, to tell what it draws by chance.
func (r Recipe) chart(ctx context.Context, source string) ([]object, error) {
	objects, err := r.render(ctx, source)
	if err != nil {
		return nil, err
	}
	quiet := r
	quiet.Notice = func(string) {}
	again, err := quiet.render(ctx, source)
	if err != nil {
		return nil, err
	}
	for i, o := range objects {
		if i >= len(again) || !reflect.DeepEqual(o, again[i]) {
			r.notice("%s is another each time the chart is rendered, so each package replaces its passwords or keys: give them as values", called(o))
		}
	}
	return objects, nil
}

func (r Recipe) render(ctx context.Context, source string) (all []object, err error) {
	values, err := r.values()
	if err != nil {
		return nil, err
	}
	c, err := r.load(source, values)
	if err != nil {
		return nil, err
	}
	for _, crd := range c.CRDObjects() {
		if all, err = appendParsed(all, crd.File.Data); err != nil {
			return nil, fmt.Errorf("%s: %w", crd.Filename, err)
		}
	}
	kubernetes, err := common.ParseKubeVersion(r.Kubernetes)
	if err != nil {
		return nil, fmt.Errorf("the version of Kubernetes: %w", err)
	}
	cluster := &common.Capabilities{KubeVersion: *kubernetes, APIVersions: r.served(all), HelmVersion: common.DefaultCapabilities.HelmVersion}
	top, err := commonutil.ToRenderValues(c, values, common.ReleaseOptions{Name: r.Name, Namespace: cmp.Or(r.Namespace, "default"), Revision: 1, IsInstall: true}, cluster)
	if err != nil {
		return nil, err
	}
	files, err := engine.Engine{}.RenderWithContext(ctx, c, top)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(files, func(name, _ string) bool { return strings.HasSuffix(name, "NOTES.txt") })
	hooks, manifests, err := releaseutil.SortManifests(files, nil, releaseutil.InstallOrder)
	if err != nil {
		return nil, err
	}
	for _, m := range manifests {
		if all, err = appendParsed(all, []byte(m.Content+"\n")); err != nil {
			return nil, fmt.Errorf("%s: %w", m.Name, err)
		}
	}
	for _, h := range hooks {
		if all, err = r.appendHook(all, h); err != nil {
			return nil, fmt.Errorf("%s: %w", h.Path, err)
		}
	}
	return all, nil
}

func (r Recipe) values() (map[string]any, error) {
	all := map[string]any{}
	for _, file := range r.Values {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, fmt.Errorf("--values: %w", err)
		}
		values, err := loader.LoadValues(bytes.NewReader(text))
		if err != nil {
			return nil, fmt.Errorf("--values %s: %w", file, err)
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

// load reads a chart with those of its subcharts that values switch on.
func (r Recipe) load(source string, values map[string]any) (*chart.Chart, error) {
	c, err := loader.Load(source)
	if err != nil {
		return nil, err
	}
	if c.Metadata.Type == "library" {
		return nil, errors.New("it is a library for other charts, and has no objects: name one of those")
	}
	if wants := c.Metadata.KubeVersion; wants != "" && !chartutil.IsCompatibleRange(wants, r.Kubernetes) {
		return nil, fmt.Errorf("it is for Kubernetes %s, and this is %s: take another version of the chart", wants, r.Kubernetes)
	}
	for _, d := range c.Metadata.Dependencies {
		if !slices.ContainsFunc(c.Dependencies(), func(sub *chart.Chart) bool { return sub.Name() == d.Name }) {
			return nil, fmt.Errorf("it needs the chart %s, which is not in its charts/: `helm dependency build` fetches it", d.Name)
		}
	}
	return c, chartutil.ProcessDependencies(c, values)
}

// appendHook adds what an installation or upgrade would make, unless the chart has that object anyway.
func (r Recipe) appendHook(all []object, h *release.Hook) ([]object, error) {
	wanted := []release.HookEvent{release.HookPreInstall, release.HookPostInstall, release.HookPreUpgrade, release.HookPostUpgrade}
	if !slices.ContainsFunc(h.Events, func(e release.HookEvent) bool { return slices.Contains(wanted, e) }) {
		r.notice("%s %s is left out: it is a hook for %v", h.Kind, h.Name, h.Events)
		return all, nil
	}
	objects, err := appendParsed(nil, []byte(h.Manifest+"\n"))
	for _, o := range objects {
		if slices.ContainsFunc(all, func(other object) bool { return r.identity(other) == r.identity(o) }) {
			r.notice("%s is left out as a hook for %v: the chart has another of that name", called(o), h.Events)
			continue
		}
		annotations := o.GetAnnotations()
		maps.DeleteFunc(annotations, func(key, _ string) bool { return strings.HasPrefix(key, release.HookAnnotation) })
		o.SetAnnotations(annotations)
		r.notice("%s, a hook for %v, becomes an ordinary object: it is applied with the others, and nothing waits for it", called(o), h.Events)
		all = append(all, o)
	}
	return all, err
}

// stable are the versions of Kubernetes' APIs that are served by default. Its clients know older and newer ones too.
var stable = regexp.MustCompile(`^v[0-9]+$`)

// served is what discovery would tell a chart whose definitions of resources are installed.
func (r Recipe) served(definitions []object) common.VersionSet {
	all := slices.Clone(r.APIVersions)
	add := func(groupVersion, kind string) { all = append(all, groupVersion, groupVersion+"/"+kind) }
	for kind, t := range scheme.Scheme.AllKnownTypes() {
		if _, isObject := t.FieldByName("ObjectMeta"); isObject && stable.MatchString(kind.Version) {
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
	for _, d := range definitions {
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
