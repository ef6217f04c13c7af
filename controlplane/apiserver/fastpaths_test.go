package apiserver_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// storeRaw writes an object past the API, as an older release could have left it. It returns a function that deletes it.
func (c *cluster) storeRaw(t *testing.T, key, value string) (remove func()) {
	t.Helper()
	propose := func(r *pb.InternalRaftRequest) {
		if res, err := c.proposer.Propose(t.Context(), r); err != nil || res.Err != nil {
			t.Fatalf("write %s: %v, %v", key, err, res.Err)
		}
	}
	propose(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/" + key), Value: []byte(value)}})
	return func() {
		propose(&pb.InternalRaftRequest{DeleteRange: &pb.DeleteRangeRequest{Key: []byte("/registry/" + key)}})
	}
}

// The pretty parameter forces upstream's conversion. The objects have no creation time, so their age is constant.
func TestList_TablesAndMetadataMatchUpstream(t *testing.T) {
	c, ctx := start(t), testContext(t)
	api := c.admin(t).RESTClient()
	for _, r := range []struct{ apiVersion, kind, resource, key string }{
		{"v1", "Pod", "pods", "pods/tables"}, {"v1", "Node", "nodes", "minions"}, {"v1", "Service", "services", "services/specs/tables"},
		{"v1", "Endpoints", "endpoints", "services/endpoints/tables"}, {"v1", "ConfigMap", "configmaps", "configmaps/tables"},
		{"v1", "Secret", "secrets", "secrets/tables"}, {"v1", "PersistentVolume", "persistentvolumes", "persistentvolumes"},
		{"v1", "PersistentVolumeClaim", "persistentvolumeclaims", "persistentvolumeclaims/tables"},
		{"apps/v1", "Deployment", "deployments", "deployments/tables"}, {"apps/v1", "ReplicaSet", "replicasets", "replicasets/tables"},
		{"batch/v1", "Job", "jobs", "jobs/tables"}, {"coordination.k8s.io/v1", "Lease", "leases", "leases/tables"},
		{"discovery.k8s.io/v1", "EndpointSlice", "endpointslices", "endpointslices/tables"},
		{"v1", "Namespace", "namespaces", "namespaces"}, {"v1", "ServiceAccount", "serviceaccounts", "serviceaccounts/tables"},
		{"v1", "ResourceQuota", "resourcequotas", "resourcequotas/tables"}, {"batch/v1", "CronJob", "cronjobs", "cronjobs/tables"},
		{"apps/v1", "StatefulSet", "statefulsets", "statefulsets/tables"}, {"apps/v1", "DaemonSet", "daemonsets", "daemonsets/tables"},
		{"apps/v1", "ControllerRevision", "controllerrevisions", "controllerrevisions/tables"},
		{"networking.k8s.io/v1", "Ingress", "ingresses", "ingress/tables"}, {"networking.k8s.io/v1", "NetworkPolicy", "networkpolicies", "networkpolicies/tables"},
		{"autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers", "horizontalpodautoscalers/tables"},
		{"policy/v1", "PodDisruptionBudget", "poddisruptionbudgets", "poddisruptionbudgets/tables"},
		{"rbac.authorization.k8s.io/v1", "Role", "roles", "roles/tables"}, {"rbac.authorization.k8s.io/v1", "RoleBinding", "rolebindings", "rolebindings/tables"},
		{"rbac.authorization.k8s.io/v1", "ClusterRole", "clusterroles", "clusterroles"},
		{"rbac.authorization.k8s.io/v1", "ClusterRoleBinding", "clusterrolebindings", "clusterrolebindings"},
	} {
		t.Run(r.resource, func(t *testing.T) {
			for _, name := range []string{"row-1", "row-2"} {
				defer c.storeRaw(t, r.key+"/"+name, fmt.Sprintf(
					`{"apiVersion":%q,"kind":%q,"metadata":{"name":%q,"labels":{"row":""}},"spec":{"ipFamilies":["IPv4"]}}`, r.apiVersion, r.kind, name))()
			}
			at, root := fmt.Sprint(c.store.Revision()), "/apis"
			if r.apiVersion == "v1" {
				root = "/api"
			}
			for _, q := range [][2]string{{"Table", "Metadata"}, {"Table", "Object"}, {"Table", "None"}, {"PartialObjectMetadataList", ""}} {
				request := func() *rest.Request {
					return api.Get().AbsPath(root, r.apiVersion, r.resource).SetHeader("Accept", "application/json;as="+q[0]+";v=v1;g=meta.k8s.io,application/json").
						Param("includeObject", q[1]).Param("labelSelector", "row").Param("resourceVersion", at).Param("resourceVersionMatch", "Exact")
				}
				got, err := request().DoRaw(ctx)
				want, wantErr := request().Param("pretty", "false").DoRaw(ctx)
				if err != nil || wantErr != nil || !bytes.Equal(got, want) || !bytes.Contains(got, []byte("row-2")) {
					t.Errorf("%v:\n got %s, %v\nwant %s, %v", q, got, err, want, wantErr)
				}
			}
		})
	}
}

// A single object always passes through the registry's decorator. Lists and watches must return the same.
func TestDecorator_AppliesToOldObjects(t *testing.T) {
	c, ctx := start(t), testContext(t)
	api := dynamic.NewForConfigOrDie(c.as(t, "admin", "system:masters"))
	const source = `{"kind":"PersistentVolumeClaim","name":"other"}`
	for _, r := range []struct {
		kind, resource, key string
		specs               []string
	}{
		{"Service", "services", "services/specs", []string{
			`{}`, `{"clusterIP":"None","ipFamilies":["IPv4"]}`, `{"clusterIP":"None","clusterIPs":["None"]}`, `{"clusterIP":"None","clusterIPs":["None"],"ipFamilies":["IPv4"]}`,
			`{"type":"ExternalName"}`, `{"type":"ExternalName","internalTrafficPolicy":"Local"}`,
		}},
		{"PersistentVolumeClaim", "persistentvolumeclaims", "persistentvolumeclaims", []string{
			`{}`, `{"dataSource":` + source + `}`, `{"dataSourceRef":` + source + `}`, `{"dataSource":` + source + `,"dataSourceRef":` + source + `}`,
		}},
	} {
		objects := api.Resource(corev1.SchemeGroupVersion.WithResource(r.resource)).Namespace("old")
		for i, spec := range r.specs {
			t.Run(fmt.Sprint(r.kind, i), func(t *testing.T) {
				defer c.storeRaw(t, r.key+"/old/a", fmt.Sprintf(`{"apiVersion":"v1","kind":%q,"metadata":{"namespace":"old","name":"a"},"spec":%s}`, r.kind, spec))()
				want, err := objects.Get(ctx, "a", metav1.GetOptions{})
				if err != nil {
					t.Fatal(err)
				}
				if list, err := objects.List(ctx, metav1.ListOptions{}); err != nil || !equality.Semantic.DeepEqual(list.Items, []unstructured.Unstructured{*want}) {
					t.Errorf("list: got %v, %v; want %v", list, err, want)
				}
				w, err := objects.Watch(ctx, metav1.ListOptions{})
				if err != nil {
					t.Fatal(err)
				}
				defer w.Stop()
				if e := <-w.ResultChan(); !equality.Semantic.DeepEqual(e.Object, want) {
					t.Errorf("watch: got %v, want %v", e.Object, want)
				}
			})
		}
	}
}

func TestLastWrite_IsReachedByInformers(t *testing.T) {
	c := start(t)
	core := c.server.Informers().Core().V1()
	for _, r := range []struct {
		resource              schema.GroupResource
		apiVersion, kind, key string
		informer              cache.SharedIndexInformer
	}{
		{corev1.Resource("pods"), "v1", "Pod", "pods", core.Pods().Informer()},
		{corev1.Resource("nodes"), "v1", "Node", "minions", core.Nodes().Informer()},
		{corev1.Resource("serviceaccounts"), "v1", "ServiceAccount", "serviceaccounts", core.ServiceAccounts().Informer()},
		{discoveryv1.Resource("endpointslices"), "discovery.k8s.io/v1", "EndpointSlice", "endpointslices", c.server.Informers().Discovery().V1().EndpointSlices().Informer()},
	} {
		expect := func(want bool) {
			target, err := c.server.LastWrite(r.resource)
			if err != nil {
				t.Fatal(err)
			}
			poll.UntilNoError(t, within, "the informer of "+r.kind+" reaches the last write", func() error {
				if got, _ := strconv.ParseInt(r.informer.GetStore().LastStoreSyncResourceVersion(), 10, 64); got < target {
					return fmt.Errorf("got revision %d, want %d", got, target)
				}
				return nil
			})
			if _, got, _ := r.informer.GetStore().GetByKey("last-write"); got != want {
				t.Errorf("%s: got cached = %t, want %t", r.kind, got, want)
			}
		}
		remove := c.storeRaw(t, r.key+"/last-write", fmt.Sprintf(`{"apiVersion":%q,"kind":%q,"metadata":{"name":"last-write"}}`, r.apiVersion, r.kind))
		expect(true)
		remove()
		expect(false)
	}
	if _, err := c.server.LastWrite(corev1.Resource("unknown")); err == nil {
		t.Error("got a revision for an unknown resource, want an error")
	}
}

func TestUseDirectInformer_MatchesTheAPI(t *testing.T) {
	c := start(t)
	for resource, kind := range map[string]string{"deployments": "Deployment", "replicasets": "ReplicaSet"} {
		t.Run(resource, func(t *testing.T) {
			create := func(name string) (remove func()) {
				return c.storeRaw(t, resource+"/direct/"+name, fmt.Sprintf(`{"apiVersion":"apps/v1","kind":%q,"metadata":{"namespace":"direct","name":%q},
					"spec":{"template":{"spec":{"serviceAccountName":"a","containers":[{"resources":{"limits":{"memory":"1.5Gi"}}}]}}}}`, kind, name))
			}
			defer create("listed")()
			name := schema.GroupVersionResource{Group: "apps", Version: "v1", Resource: resource}
			factory := informers.NewSharedInformerFactory(nil, 0) // An ordinary informer would need a client.
			c.server.UseDirectInformer(factory, name)
			cached, err := factory.ForResource(name)
			requireNoError(t, err)
			factory.StartWithContext(t.Context())
			expect := func(object string) {
				want, err := c.admin(t).AppsV1().RESTClient().Get().Namespace("direct").Resource(resource).Name(object).Do(t.Context()).Get()
				requireNoError(t, err)
				poll.UntilNoError(t, within, "the informer has the object "+object, func() error {
					if got, _ := cached.Lister().ByNamespace("direct").Get(object); !equality.Semantic.DeepEqual(got, want) {
						return fmt.Errorf("got %v, want %v", got, want)
					}
					return nil
				})
			}
			expect("listed")
			defer create("watched")()
			expect("watched")
		})
	}
}

func TestWatch_IsNotCompressedForNodes(t *testing.T) {
	c := start(t)
	for group, want := range map[string]bool{"system:nodes": false, "system:masters": true} {
		cfg := c.as(t, "system:node:watcher", group)
		client, err := rest.HTTPClientFor(cfg)
		if err != nil {
			t.Fatal(err)
		}
		req, err := http.NewRequestWithContext(testContext(t), http.MethodGet,
			cfg.Host+"/api/v1/services?watch=true&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		var event metav1.WatchEvent
		for events := json.NewDecoder(resp.Body); err == nil && event.Type != "BOOKMARK"; {
			err = events.Decode(&event)
		}
		resp.Body.Close()
		if err != nil || resp.Uncompressed != want {
			t.Errorf("%s: got compressed = %t and %v, want %t and all initial events", group, resp.Uncompressed, err, want)
		}
	}
}
