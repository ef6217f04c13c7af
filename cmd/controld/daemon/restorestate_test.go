package daemon

import (
	"encoding/json"
	"fmt"
	"path"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"k8s.io/client-go/kubernetes/scheme"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/features/restore/restorestate/amend"
	"github.com/tripod-cluster/tripod/store"
)

// storedObject is a key under /registry/ and its object as YAML.
type storedObject struct{ key, manifest string }

// objectOfKind returns a constructor for objects whose UID is their name. metadata and fields are YAML in flow style.
func objectOfKind(apiVersion, kind, directory string) func(name, metadata, fields string) storedObject {
	namespace := ""
	if path.Base(directory) == "shop" {
		namespace = "shop"
	}
	return func(name, metadata, fields string) storedObject {
		return storedObject{directory + "/" + name,
			fmt.Sprintf("{apiVersion: %s, kind: %s, metadata: {namespace: %q, name: %s, uid: %[4]s, %s}, %s}", apiVersion, kind, namespace, name, metadata, fields)}
	}
}

var (
	storedNamespace = objectOfKind("v1", "Namespace", "namespaces")
	storedNode      = objectOfKind("v1", "Node", "minions")
	storedPod       = objectOfKind("v1", "Pod", "pods/shop")
)

// restoreCase expects texts in the JSON of restored objects, by key, and in the output, under "". A text that begins with
// "!" must be absent. A missing object has the text "omitted".
type restoreCase struct {
	snapshot, current []storedObject // current is nil if that state is lost
	want              map[string]string
}

func stateWithObjects(t *testing.T, objects []storedObject) *store.Store {
	t.Helper()
	if objects == nil {
		return nil
	}
	s := store.New(store.Options{})
	for _, o := range append([]storedObject{storedNamespace("kube-system", "", ""), storedNamespace("shop", "", ""), storedNode("n1", "", "")}, objects...) {
		value, err := yaml.YAMLToJSON([]byte(o.manifest))
		if err == nil {
			err = s.Apply(&pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("/registry/" + o.key), Value: value}}).Err
		}
		if err != nil {
			t.Fatal(o.manifest, err)
		}
	}
	return s
}

func storedJSON(t *testing.T, s *store.Store, key string) string {
	t.Helper()
	found, err := s.Range(&pb.RangeRequest{Key: []byte("/registry/" + key)})
	if err != nil {
		t.Fatal(err)
	}
	if len(found.Kvs) == 0 {
		return "omitted"
	}
	text := found.Kvs[0].Value
	if object, _, err := scheme.Codecs.UniversalDeserializer().Decode(text, nil, nil); err == nil {
		if text, err = json.Marshal(object); err != nil {
			t.Fatal(err)
		}
	}
	return string(text)
}

func runRestoreCases(t *testing.T, cases map[string]restoreCase) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			restored, out := stateWithObjects(t, c.snapshot), &strings.Builder{}
			if amend.State(t.Context(), restored, stateWithObjects(t, c.current), "", out); strings.Contains(out.String(), "Warning") {
				t.Errorf("got the output %s, want no warning", out)
			}
			for key, want := range c.want {
				got := out.String()
				if key != "" {
					got = storedJSON(t, restored, key)
				}
				if text, absent := strings.CutPrefix(want, "!"); strings.Contains(got, text) == absent {
					t.Errorf("%q: got %s, want %s", key, got, want)
				}
			}
		})
	}
}

func controlledBy(apiVersion, kind, name string) string {
	return fmt.Sprintf("ownerReferences: [{apiVersion: %s, kind: %s, name: %s, uid: %[3]s, controller: true}]", apiVersion, kind, name)
}

func TestRestore_DoesNotRepeatWork(t *testing.T) {
	type objects = []storedObject
	type texts = map[string]string
	job, cronJob := objectOfKind("batch/v1", "Job", "jobs/shop"), objectOfKind("batch/v1", "CronJob", "cronjobs/shop")
	const complete, suspended = `status: {conditions: [{type: Complete, status: "True"}]}`, `"suspend":true`
	podOn := func(node string) storedObject {
		return storedPod("p", controlledBy("batch/v1", "Job", "j"), fmt.Sprintf("spec: {restartPolicy: Never, nodeName: %q}", node))
	}
	j, p, c, bare := job("j", "", ""), podOn(""), cronJob("c", "", ""), storedPod("p", "", "spec: {restartPolicy: Never}")
	record := objectOfKind("v1", "Secret", "secrets/kube-system")("application-shop", "", "")
	runRestoreCases(t, map[string]restoreCase{
		"Job has finished":         {objects{j, p}, objects{job("j", "", complete)}, texts{j.key: "Complete", p.key: "omitted", "": "!shop/j"}},
		"Job has made progress":    {objects{j}, objects{job("j", "", "status: {succeeded: 3}")}, texts{j.key: `"succeeded":3`}},
		"Job is running":           {objects{j}, objects{j, podOn("n1")}, texts{j.key: "!" + suspended, p.key: "n1"}},
		"Job runs on a newer node": {objects{j}, objects{j, podOn("n2")}, texts{j.key: suspended, p.key: "omitted"}},
		"Job was deleted":          {objects{j, p}, objects{}, texts{j.key: suspended, p.key: "omitted", "": "shop/j"}},
		"Job, state is lost":       {objects{j}, nil, texts{j.key: suspended}},
		"Job of an application":    {objects{record}, objects{job("j", "annotations: {tripod.dev/application: shop}", complete)}, texts{j.key: "Complete"}},
		"Job is newer":             {objects{record}, objects{job("j", "", complete)}, texts{j.key: "omitted"}},
		"CronJob has run":          {objects{c}, objects{cronJob("c", "", `status: {lastScheduleTime: "2020-02-02T00:00:00Z"}`)}, texts{c.key: "2020-02-02"}},
		"CronJob, state is lost":   {objects{c, job("j", controlledBy("batch/v1", "CronJob", "c"), "")}, nil, texts{c.key: "lastScheduleTime", j.key: "omitted"}},
		"pod was deleted":          {objects{bare}, objects{}, texts{p.key: "schedulingGates", "": "shop/p"}},
		"pod is still unscheduled": {objects{bare}, objects{bare}, texts{p.key: "!schedulingGates"}},
	})
}

func TestRestore_ProtectsData(t *testing.T) {
	type objects = []storedObject
	type texts = map[string]string
	volume, claim := objectOfKind("v1", "PersistentVolume", "persistentvolumes"), objectOfKind("v1", "PersistentVolumeClaim", "persistentvolumeclaims/shop")
	content := objectOfKind("snapshot.storage.k8s.io/v1", "VolumeSnapshotContent", "snapshot.storage.k8s.io/volumesnapshotcontents")
	set := func(metadata string, replicas int) storedObject {
		return objectOfKind("apps/v1", "StatefulSet", "statefulsets/shop")("db", metadata,
			fmt.Sprintf("spec: {replicas: %d, persistentVolumeClaimRetentionPolicy: {whenScaled: Delete}, volumeClaimTemplates: [{metadata: {name: data}}]}", replicas))
	}
	boundTo := func(name string) storedObject {
		return volume("v", "", "spec: {persistentVolumeReclaimPolicy: Delete, claimRef: {namespace: shop, name: "+name+", uid: "+name+"}}")
	}
	hpa := objectOfKind("autoscaling/v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers/shop")("db", "", "spec: {scaleTargetRef: {kind: StatefulSet, name: db}, maxReplicas: 2}")
	v, c := boundTo("data-db-2"), claim("data-db-2", controlledBy("apps/v1", "StatefulSet", "db"), "spec: {volumeName: v}, status: {phase: Bound}")
	doomed := content("s", "", "spec: {deletionPolicy: Delete}")
	runRestoreCases(t, map[string]restoreCase{
		"replica stays":            {objects{v, c, set("", 3)}, objects{v}, texts{v.key: "Delete", "": "!data-db-2"}},
		"StatefulSet scales down":  {objects{v, c, set("", 2)}, nil, texts{v.key: "Retain"}},
		"HPA scales down":          {objects{v, c, set("", 3), hpa}, nil, texts{v.key: "Retain"}},
		"owner's owner is gone":    {objects{v, c, set(controlledBy("db.example/v1", "Cluster", "db"), 3)}, nil, texts{v.key: "Retain"}},
		"volume was claimed since": {objects{volume("v", "", "")}, objects{v}, texts{v.key: `"name":"data-db-2"},"persistentVolumeReclaimPolicy":"Retain"`}},
		"volume has another PVC":   {objects{v, c, set("", 3)}, objects{boundTo("other")}, texts{v.key: "Retain"}},
		"operator has set Retain":  {objects{v, c, set("", 3)}, objects{volume("v", "", "spec: {persistentVolumeReclaimPolicy: Retain}")}, texts{v.key: "Retain", "": "!To undo"}},
		"volume was deleted":       {objects{v, c, set("", 3)}, objects{}, texts{"": "shop/data-db-2"}},
		"volume snapshot was kept": {objects{doomed}, objects{content("s", "", "spec: {deletionPolicy: Retain}")}, texts{doomed.key: "Retain"}},
		"namespace is terminating": {objects{storedNamespace("shop", `deletionTimestamp: "2020-02-02T00:00:00Z"`, "")}, nil, texts{"": "namespaces/shop"}},
	})
}

func TestRestore_DistrustsTaintsAndAddresses(t *testing.T) {
	type objects = []storedObject
	type texts = map[string]string
	tainted := func(key string) storedObject {
		return storedNode("n1", "", "spec: {taints: [{key: "+key+", effect: NoExecute}]}")
	}
	off, p := tainted("node.kubernetes.io/out-of-service"), storedPod("p", "", "spec: {nodeName: n1}, status: {podIPs: [{ip: 10.244.1.2}]}")
	slice := objectOfKind("discovery.k8s.io/v1", "EndpointSlice", "endpointslices/shop")("web",
		"labels: {endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}", "endpoints: [{addresses: [10.244.1.2], targetRef: {namespace: shop, name: p}}]")
	runRestoreCases(t, map[string]restoreCase{
		"node is back in service": {objects{off}, objects{}, texts{off.key: "!taints"}},
		"node may be in service":  {objects{off}, nil, texts{off.key: "!taints", "": "n1 node.kubernetes.io/out-of-service"}},
		"node is out of service":  {objects{off}, objects{off}, texts{off.key: "taints"}},
		"taint would evict":       {objects{tainted("repair"), p}, objects{}, texts{off.key: "!taints"}},
		"taint evicts nothing":    {objects{tainted("dedicated")}, objects{}, texts{off.key: "taints"}},
		"address is confirmed":    {objects{p, slice}, objects{p}, texts{p.key: "10.244.1.2", slice.key: "10.244.1.2"}},
		"address is unconfirmed":  {objects{p, slice}, nil, texts{p.key: "!10.244.1.2", slice.key: "!10.244.1.2"}},
		"node was deleted":        {objects{storedNode("n2", "", "")}, objects{}, texts{"": "Delete them again:\n    n2"}},
	})
}

func TestRestore_CountsThePodsThatItStops(t *testing.T) {
	type objects = []storedObject
	type texts = map[string]string
	const running = "spec: {nodeName: n1}, status: {phase: Running}"
	owner := controlledBy("apps/v1", "StatefulSet", "db")
	first, second := storedPod("db-0", owner, running), storedPod("db-1", owner, running)
	recreated := storedObject{second.key, strings.Replace(second.manifest, "uid: db-1", "uid: new", 1)}
	web := storedPod("web-abc-x", "labels: {pod-template-hash: abc}, "+controlledBy("apps/v1", "ReplicaSet", "web-abc"), running)
	runRestoreCases(t, map[string]restoreCase{
		"pod was recreated": {objects{first, second}, objects{first, recreated}, texts{"": "StatefulSet shop/db: 1 of 2"}},
		"pod is newer":      {objects{}, objects{web}, texts{"": "Deployment shop/web: 1 of 1"}},
		"pod is the same":   {objects{first}, objects{first}, texts{"": "!Running pods"}},
	})
}
