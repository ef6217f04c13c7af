package application

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	release "helm.sh/helm/v4/pkg/release/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/kustomize/api/konfig"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/kyaml/filesys"

	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/features/supply/archive"
	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
)

// maxManifestsSize limits the size of one file of manifests, in bytes.
const maxManifestsSize = 64 << 20

type object = *unstructured.Unstructured

func kindAndName(o object) string { return o.GetKind() + " " + o.GetName() }

// objectKey identifies an object in the cluster by its group, kind, namespace and name.
func (r Recipe) objectKey(o object) string {
	return fmt.Sprint(o.GroupVersionKind().GroupKind(), " ", cmp.Or(o.GetNamespace(), r.Namespace, "default"), " ", o.GetName())
}

// sourceContents is the result of reading or rendering a source.
type sourceContents struct {
	documents []object // the documents of the package's manifests.yaml
	objects   []object // every object that can reach the cluster; they differ from documents for a chart with a lifecycle
}

var errNoObject = errors.New("no objects found: specify a chart, a kustomization, or files that end in .yaml, .yml or .json")

// nonChartContents returns the contents of a source that is not a Helm chart.
func (r Recipe) nonChartContents(read []object, err error) (sourceContents, error) {
	if err != nil {
		return sourceContents{}, err
	}
	if len(read) == 0 {
		return sourceContents{}, errNoObject
	}
	for _, o := range read {
		if events := o.GetAnnotations()[release.HookAnnotation]; events != "" {
			r.printNotice("%s is a Helm hook for %s, but is applied as an ordinary object: pack the chart itself to keep its hooks", kindAndName(o), events)
		}
	}
	all, err := r.normalize(read)
	return sourceContents{documents: all, objects: all}, err
}

// normalize removes duplicate objects, sets the default namespace, and prepends that Namespace if it is missing.
func (r Recipe) normalize(read []object) (all []object, err error) {
	seen, needsNamespace := map[string]object{}, r.Namespace != ""
	for _, o := range read {
		if o.GetAPIVersion() == "v1" && o.GetKind() == "Namespace" {
			needsNamespace = needsNamespace && o.GetName() != r.Namespace
		} else if o.GetNamespace() == "" && r.Namespace != "" {
			o.SetNamespace(r.Namespace) // controld clears it for cluster-scoped kinds, which only the cluster knows
		}
		if first, twice := seen[r.objectKey(o)]; twice && !reflect.DeepEqual(first, o) {
			return nil, fmt.Errorf("the source defines %s twice, with different content: leave one out", kindAndName(o))
		} else if twice {
			continue
		}
		if kind := o.GroupVersionKind(); scheme.Scheme.Recognizes(kind) && !stableAPIVersionPattern.MatchString(kind.Version) {
			r.printNotice("%s uses %s, which Kubernetes %s does not serve by default", kindAndName(o), o.GetAPIVersion(), r.Kubernetes)
		}
		seen[r.objectKey(o)], all = o, append(all, o)
	}
	if needsNamespace {
		all = slices.Insert(all, 0, &unstructured.Unstructured{Object: map[string]any{"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]any{"name": r.Namespace}}})
	}
	return all, r.declarePrivileges(all)
}

func (r Recipe) readSource(ctx context.Context) (sourceContents, error) {
	fi, err := os.Stat(r.Source)
	if err != nil {
		return sourceContents{}, errors.Unwrap(err)
	}
	dir := r.Source
	if !fi.IsDir() {
		dir = filepath.Dir(r.Source)
	}
	// A marker file such as Chart.yaml determines the type of a directory. The source may name either of them.
	hasMarker := func(file string) bool {
		_, err := os.Stat(filepath.Join(dir, file))
		return err == nil && (fi.IsDir() || fi.Name() == file)
	}
	switch {
	case hasMarker("Chart.yaml"):
		return r.chartContents(ctx, dir)
	case !fi.IsDir() && (strings.HasSuffix(r.Source, ".tgz") || strings.HasSuffix(r.Source, ".tar.gz")):
		return r.chartContents(ctx, r.Source)
	case len(r.Values)+len(r.Set)+len(r.APIVersions) > 0 || r.ReleaseName != "" || r.HookTimeout != 0:
		return sourceContents{}, errors.New("the source is not a Helm chart, so --values, --set, --api-version, --release-name and --hook-timeout do not apply")
	case slices.ContainsFunc(konfig.RecognizedKustomizationFileNames(), hasMarker):
		return r.nonChartContents(buildKustomization(dir))
	case fi.IsDir():
		return r.nonChartContents(r.readDirectory(dir))
	}
	text, err := inputlimit.Manifests.ReadFile(r.Source)
	if err != nil {
		return sourceContents{}, errors.Unwrap(err)
	}
	return r.nonChartContents(r.appendManifestFile(nil, r.Source, text))
}

// appendManifestFile parses a hand-written file. It only warns about ignored text, because kubectl accepts such files.
func (r Recipe) appendManifestFile(all []object, name string, text []byte) ([]object, error) {
	all, err := appendParsedObjects(all, text)
	if err != nil {
		return nil, err
	}
	if err := yamlfile.CheckManifests(text); err != nil {
		r.printNotice("warning: %s: %v", name, err)
	}
	return all, nil
}

func buildKustomization(dir string) ([]object, error) {
	resources, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(limitedFileSystem{filesys.MakeFsOnDisk()}, dir)
	if err != nil {
		return nil, err
	}
	text, err := resources.AsYaml()
	if err != nil {
		return nil, err
	}
	return applications.Parse(text)
}

func (r Recipe) readDirectory(dir string) (all []object, err error) {
	var o archive.Opened
	defer o.Close()
	files, err := o.Dir(dir)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if !slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(name))) {
			continue
		}
		text, err := files[name].ReadAll(maxManifestsSize)
		if err == nil {
			all, err = r.appendManifestFile(all, name, text)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return all, nil
}

func appendParsedObjects(all []object, text []byte) ([]object, error) {
	objects, err := applications.Parse(text)
	return append(all, objects...), err
}
