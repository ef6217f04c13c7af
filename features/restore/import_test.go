package restore

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/dynamic/fake"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	clienttesting "k8s.io/client-go/testing"
	"sigs.k8s.io/yaml"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func ignoreProgress(*Step, bool) {}

// importRig has the two fake clusters of testdata/import.yaml.
type importRig struct {
	old     *ImportSource
	target  *Cluster
	api     *fake.FakeDynamicClient
	options ImportOptions
}

func newImportRig(t *testing.T) *importRig {
	source, err := os.ReadFile("testdata/import.yaml")
	must(t, err)
	var file struct{ Old, New, OtherKinds []*object }
	must(t, yaml.Unmarshal(source, &file))
	var groups []*restmapper.APIGroupResources
	lists, mapper := map[schema.GroupVersionResource]string{}, meta.NewDefaultRESTMapper(nil)
	for _, o := range slices.Concat(file.Old, file.New, file.OtherKinds) {
		kind, scope := o.GroupVersionKind(), meta.RESTScopeNamespace
		if o.GetNamespace() == "" {
			scope = meta.RESTScopeRoot
		}
		resource, _ := meta.UnsafeGuessKindToResource(kind)
		mapper.Add(kind, scope)
		lists[resource] = kind.Kind + "List"
		groups = append(groups, &restmapper.APIGroupResources{
			Group:              metav1.APIGroup{Name: kind.Group, Versions: []metav1.GroupVersionForDiscovery{{Version: kind.Version}}},
			VersionedResources: map[string][]metav1.APIResource{kind.Version: {{Name: resource.Resource, Kind: kind.Kind, Verbs: []string{"create", "list"}}}},
		})
	}
	cluster := func(objects []*object) (*Cluster, *fake.FakeDynamicClient) {
		api := fake.NewSimpleDynamicClientWithCustomListKinds(runtime.NewScheme(), lists)
		for _, o := range objects {
			must(t, api.Tracker().Add(o))
		}
		return &Cluster{Client: api, Groups: groups, Mapper: mapper}, api
	}
	r := &importRig{options: ImportOptions{KeepVolumes: []string{"nfs"}, HasImage: func(name string) bool { return name == "docker.io/library/operator:1" }}}
	old, _ := cluster(file.Old)
	r.old = &ImportSource{Cluster: old}
	r.target, r.api = cluster(file.New)
	r.api.PrependReactor("create", "*", func(action clienttesting.Action) (bool, runtime.Object, error) {
		o := action.(clienttesting.CreateAction).GetObject().(*object)
		o.SetUID(types.UID("new-" + o.GetName()))
		o.SetManagedFields([]metav1.ManagedFieldsEntry{{Manager: fieldManager}})
		return false, nil, nil
	})
	return r
}

func (r *importRig) runImport(t *testing.T) error {
	plan, err := r.target.PlanImport(t.Context(), r.old, r.options)
	if err != nil {
		return err
	}
	return r.target.Import(t.Context(), plan, ignoreProgress)
}

func (r *importRig) start(t *testing.T, options StartOptions) error {
	plan, err := r.target.PlanStart(t.Context(), options)
	if err != nil {
		return err
	}
	return r.target.Start(t.Context(), plan, ignoreProgress)
}

var forceStart = StartOptions{EmptyVolumes: true, NoWait: true, SkipFinalImport: true}

func (r *importRig) createdResources() (resources []string) {
	for _, action := range r.api.Actions() {
		if action.GetVerb() == "create" {
			resources = append(resources, action.GetResource().Resource)
		}
	}
	return resources
}

func (r *importRig) contents(t *testing.T) map[string]*object {
	all, _, err := r.target.readForImport(t.Context(), r.target, ImportOptions{})
	must(t, err)
	objects := map[string]*object{}
	for _, state := range all {
		for _, o := range state.objects {
			objects[idOf(o)] = o
		}
	}
	return objects
}

func (r *importRig) dump(t *testing.T) string {
	var out strings.Builder
	all := r.contents(t)
	for _, id := range slices.Sorted(maps.Keys(all)) { // The YAML encoder has no stable order for keys that mix digits and letters.
		encoded, err := yaml.Marshal(map[string]*object{id: all[id]})
		must(t, err)
		out.Write(encoded)
	}
	return out.String()
}

func wantError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}

func TestPlanImport_Report(t *testing.T) {
	r := newImportRig(t)
	plan, err := r.target.PlanImport(t.Context(), r.old, r.options)
	must(t, err)
	var got strings.Builder
	must(t, plan.Print(&got))
	want, err := os.ReadFile("testdata/import-report.txt")
	if err != nil || got.String() != string(want) {
		t.Errorf("got this report, want testdata/import-report.txt (%v):\n%s", err, &got)
	}
}

func TestImport_RefusesBeforeItWrites(t *testing.T) {
	for want, change := range map[string]func(*importRig){
		"nfs needs a mapping":   func(r *importRig) { r.options.KeepVolumes = nil },
		"has no StorageClass":   func(r *importRig) { r.options.StorageClasses = map[string]string{"local-path": "typo"} },
		"has no namespace":      func(r *importRig) { r.options.Namespaces = []string{"typo"} },
		"with --include":        func(r *importRig) { r.options.Namespaces = []string{"kube-system"} },
		"matches no object":     func(r *importRig) { r.options.Exclude = []string{"secret/typo"} },
		"leads to this cluster": func(r *importRig) { r.old.Cluster = r.target },
	} {
		r := newImportRig(t)
		change(r)
		if wantError(t, r.runImport(t), want); len(r.createdResources()) > 0 {
			t.Errorf("%s: got %q created, want nothing", want, r.createdResources())
		}
	}
}

func TestImport_HoldsAndStartsInOrder(t *testing.T) {
	r := newImportRig(t)
	order := []string{"catalogs", "addresspools", "jobs", "deployments", "mutatingwebhookconfigurations", "statefulsets"}
	expectCreated := func(want []string) {
		t.Helper()
		got := slices.DeleteFunc(r.createdResources(), func(resource string) bool { return !slices.Contains(order, resource) })
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			t.Fatalf("got %q created, want %q", got, want)
		}
	}
	must(t, r.runImport(t))
	wantError(t, r.start(t, StartOptions{}), "shop/data")
	expectCreated(nil)

	must(t, mergePatch(t.Context(), r.old.core("services", "shop"), "web", "spec", map[string]any{"type": "ClusterIP"}))
	must(t, r.runImport(t))
	wantError(t, r.start(t, StartOptions{EmptyVolumes: true}), "operator/hook has no ready pod")
	expectCreated(order[:4])
	must(t, r.start(t, forceStart))
	expectCreated(order)

	objects := r.contents(t)
	for _, c := range []struct{ id, path, want string }{
		{"shop/service/web", "spec", "map[type:LoadBalancer]"},
		{"shop/service/web", "metadata annotations network.tripod.dev/addresses", "192.0.2.101"},
		{"shop/secret/login", "metadata ownerReferences", "[map[apiVersion:example.com/v1 kind:Catalog name:main uid:new-main]]"},
		{"shop/catalog.example.com/main", "status", "map[observedGeneration:1 phase:Loaded]"},
		{"shop/job.batch/schema", "status conditions", "[map[status:True type:Complete] map[status:True type:SuccessCriteriaMet]]"},
		{"shop/statefulset.apps/db", "metadata managedFields", "[map[manager:helm operation:Apply]]"},
		{"shop/persistentvolumeclaim/data", "spec", "map[storageClassName:local-path]"},
		{"/storageclass.storage.k8s.io/local-path", "provisioner", localProvisioner},
		{"/persistentvolume/shared", "spec claimRef", "map[name:shared namespace:shop]"},
		{"/persistentvolume/shared", "spec persistentVolumeReclaimPolicy", "Retain"},
		{"/namespace/shop", "metadata labels", "map[tripod.dev/import:started]"},
	} {
		if o := objects[c.id]; o == nil || fmt.Sprint(field(o, strings.Fields(c.path)...)) != c.want {
			t.Errorf("%s: got %v, want %s at %s", c.id, o, c.want, c.path)
		}
	}

	must(t, r.target.core("secrets", "shop").Delete(t.Context(), "login", metav1.DeleteOptions{}))
	before := r.dump(t)
	must(t, errors.Join(r.runImport(t), r.start(t, forceStart)))
	if got := r.dump(t); got != before {
		t.Errorf("after another import: got %s, want %s", got, before)
	}
}

func TestImport_RepeatCopiesTheFinalState(t *testing.T) {
	r := newImportRig(t)
	client := func(c *Cluster, id string) (dynamic.ResourceInterface, string) {
		o := (&importRig{target: c}).contents(t)[id]
		resource, err := c.resource(o.GroupVersionKind(), o.GetNamespace())
		must(t, err)
		return resource, o.GetName()
	}
	patch := func(c *Cluster, id, change string) {
		encoded, err := yaml.YAMLToJSON([]byte(change))
		must(t, err)
		resource, name := client(c, id)
		_, err = resource.Patch(t.Context(), name, types.MergePatchType, encoded, metav1.PatchOptions{})
		must(t, err)
	}
	cases := []struct{ id, first, final, path, want string }{
		{"shop/secret/login", `{data: {a: b2xk}}`, `{data: {a: bmV3}}`, "data a", "bmV3"},
		{"shop/catalog.example.com/main", `{}`, `{spec: {suspend: true, size: 2}}`, "spec", "map[size:2]"},
		{"shop/job.batch/schema", `{status: null}`, `{status: {succeeded: 1, conditions: [{type: Complete, status: "True"}]}}`, "status succeeded", "1"},
		{"shop/statefulset.apps/db", `{spec: {replicas: 3}}`, `{spec: {replicas: 0}}`, "spec replicas", "3"},
		{"shop/statefulset.apps/db", `{}`, `{metadata: {managedFields: [{manager: kubectl}]}}`, "metadata managedFields", "[map[manager:helm operation:Apply]]"},
		{"operator/deployment.apps/operator", `{}`, `{spec: {template: {spec: {nodeSelector: {tripod.dev/stopped: "true", disk: ssd}}}}}`, "spec template spec nodeSelector", "map[disk:ssd]"},
		{"shop/service/web", `{spec: {ports: [{port: 80, nodePort: 30080}]}}`, `{spec: {type: ClusterIP, ports: [{port: 81}]}}`, "spec", "map[ports:[map[nodePort:30080 port:81]] type:LoadBalancer]"},
		{"shop/service/web", `{}`, `{status: null}`, "metadata annotations network.tripod.dev/addresses", "192.0.2.101"},
		{"/priorityclass.scheduling.k8s.io/high", `{value: 1}`, `{value: 2}`, "value", "1"},
		{"operator/service/hook", `{}`, `{}`, "metadata labels edited", "here"},
	}
	for _, c := range cases {
		patch(r.old.Cluster, c.id, c.first)
	}
	must(t, r.runImport(t))
	for _, c := range cases {
		patch(r.old.Cluster, c.id, c.final)
	}
	patch(r.target, "operator/service/hook", `{metadata: {labels: {edited: here}}}`)
	for _, id := range []string{"shop/service/on-node", "/ingressclass.networking.k8s.io/shop"} {
		resource, name := client(r.old.Cluster, id)
		must(t, resource.Delete(t.Context(), name, metav1.DeleteOptions{}))
	}
	plan, err := r.target.PlanImport(t.Context(), r.old, r.options)
	must(t, err)
	must(t, r.target.Import(t.Context(), plan, ignoreProgress))
	var warned []string
	for _, s := range slices.Concat(plan.Namespaces[0].Steps, plan.Namespaces[1].Steps) {
		if s.Warning != "" {
			warned = append(warned, s.Name)
		}
	}
	if want := []string{"high", "on-node", "shop"}; !slices.Equal(warned, want) {
		t.Errorf("got warnings for %q, want %q", warned, want)
	}
	must(t, r.start(t, forceStart))
	objects := r.contents(t)
	for _, c := range cases {
		if o := objects[c.id]; o == nil || fmt.Sprint(field(o, strings.Fields(c.path)...)) != c.want {
			t.Errorf("%s: got %v, want %s at %s", c.id, o, c.want, c.path)
		}
	}
}

func TestImport_CompletesAfterAFailureAtAnyWrite(t *testing.T) {
	var want string
	for failAt, writes := 0, 0; failAt <= writes; failAt++ {
		r, broken := newImportRig(t), false
		writes = 0
		var mu sync.Mutex
		r.api.PrependReactor("*", "*", func(action clienttesting.Action) (bool, runtime.Object, error) {
			mu.Lock()
			defer mu.Unlock()
			if verb := action.GetVerb(); verb != "get" && verb != "list" {
				writes++
				broken = broken || writes == failAt
			}
			return broken, nil, errors.New("interrupted")
		})
		for _, command := range []func() error{func() error { return r.runImport(t) }, func() error { return r.start(t, forceStart) }} {
			if command() != nil {
				broken = false
				must(t, command())
			}
		}
		if got := r.dump(t); failAt == 0 {
			want = got
		} else if got != want {
			t.Fatalf("failure at write %d: got %s, want %s", failAt, got, want)
		}
	}
}

func TestImport_IncludeSelectsClusterScopedObjects(t *testing.T) {
	r := newImportRig(t)
	r.options.Namespaces, r.options.Include = []string{"kube-system"}, []string{"clusterrole/unused"}
	must(t, r.runImport(t))
	objects := r.contents(t)
	if objects["/clusterrole.rbac.authorization.k8s.io/unused"] == nil || objects["/namespace/kube-system"].GetLabels()[importBlockLabel] != "" {
		t.Errorf("got %v, want the ClusterRole, and kube-system open for pods", objects)
	}
}

func TestCheckHelmManifest_RemovedAPIVersion(t *testing.T) {
	for version, want := range map[string]bool{"apps/v1": false, "apps/v1beta2": true} {
		var compressed bytes.Buffer
		w := gzip.NewWriter(&compressed)
		fmt.Fprintf(w, `{"manifest": "---\n# Source: a\napiVersion: v1\nkind: Secret\n---\napiVersion: %s\nkind: Deployment\n"}`, version)
		must(t, w.Close())
		data := base64.StdEncoding.EncodeToString(base64.StdEncoding.AppendEncode(nil, compressed.Bytes()))
		o := parseObject(t, `{apiVersion: v1, kind: Secret, metadata: {labels: {owner: helm, version: "1", status: deployed}}, data: {release: `+data+`}}`)
		s := &Step{Ref: refOf(o), saved: o}
		if (&importPlanner{target: newImportRig(t).target}).checkHelmManifest(s); (s.Warning != "") != want {
			t.Errorf("%s: got the warning %q, want one: %t", version, s.Warning, want)
		}
	}
}

func TestConnectReadOnly_SendsNoWrite(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("got %s %s, want only GET", r.Method, r.URL)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	old, err := ConnectReadOnly(&rest.Config{Host: server.URL})
	must(t, err)
	wantError(t, old.core("secrets", "shop").Delete(t.Context(), "login", metav1.DeleteOptions{}), "read-only")
	wantError(t, mergePatch(t.Context(), old.core("secrets", "shop"), "login", "data", nil), "read-only")
}

func TestImport_RepeatKeepsTheDefaultServiceAccount(t *testing.T) {
	r := newImportRig(t)
	must(t, r.old.ensure(t.Context(), parseObject(t, source("v1 ServiceAccount", "default", ""))))
	must(t, r.runImport(t))
	plan, err := r.target.PlanImport(t.Context(), r.old, r.options)
	must(t, err)
	must(t, r.target.Import(t.Context(), plan, ignoreProgress))
	wantStep(t, plan.Namespaces[1], "keep default", "")
}

func TestConvertDNS_ForwardWithSchemeOrExcept(t *testing.T) {
	old := oldCluster{}
	o := parseObject(t, source("v1 ConfigMap", "coredns", `data: {Corefile: "a.example { forward . dns://192.0.2.1 }\nb.example { forward . 192.0.2.2 { except x.b.example } }"}`))
	old.in(metav1.NamespaceSystem).objects[refOf(o)] = o
	want := "{[controld dns stub set a.example 192.0.2.1] [forward . 192.0.2.2 { except x.b.example } (zone b.example)]}"
	if got := fmt.Sprint(old.convertDNS(old.findBuiltInObjects())); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
