//go:build system

package wide

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"path"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/kubernetes/scheme"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

// kind is a type of object, in one size.
type kind struct {
	title    string // in the names of the rows
	name     string // in the API
	resource schema.GroupVersionResource
	// Either build or custom generates the objects.
	build  func(generator, metav1.ObjectMeta) runtime.Object
	custom *customType
	// status returns a value for JSON with statusStamp. It is nil if the kind has no status.
	status func(generator) any
	// stampField is the path of the field with specStamp.
	stampField []string
	// listSize is the number of objects in listNamespace.
	listSize int
}

var (
	core = corev1.SchemeGroupVersion

	configMap = &kind{title: "ConfigMap", name: "ConfigMap", resource: core.WithResource("configmaps"),
		build: generator.configMap, stampField: []string{"data", "revision"}, listSize: 200}
	deployment = &kind{title: "Deployment", name: "Deployment", resource: appsv1.SchemeGroupVersion.WithResource("deployments"),
		build: generator.deployment, status: generator.deploymentStatus, stampField: []string{"spec", "template", "metadata", "annotations", "revision"}, listSize: 100}
	pod = &kind{title: "Pod", name: "Pod", resource: core.WithResource("pods"),
		build: generator.pod, status: generator.podStatus, stampField: []string{"metadata", "annotations", "revision"}, listSize: 500}
	smallSecret = &kind{title: "Small Secret", name: "Secret", resource: core.WithResource("secrets"), build: generator.credentials, listSize: 200}
	largeSecret = &kind{title: "Large Secret", name: "Secret", resource: core.WithResource("secrets"), build: generator.helmRelease}
	service     = &kind{title: "Service", name: "Service", resource: core.WithResource("services"), build: generator.service}
	event       = &kind{title: "Event", name: "Event", resource: core.WithResource("events"), build: generator.event}
	lease       = &kind{title: "Lease", name: "Lease", resource: coordinationv1.SchemeGroupVersion.WithResource("leases"), build: generator.lease}
	smallCustom = customKind("Small custom resource", certificateType, 200)
	largeCustom = customKind("Large custom resource", databaseType, 60)
)

func customKind(title string, c *customType, listSize int) *kind {
	return &kind{title: title, name: c.kind, resource: c.resource(), custom: c,
		status: generator.customStatus, stampField: []string{"spec", "revision"}, listSize: listSize}
}

// collection returns the path of the kind's objects in a namespace.
func (k *kind) collection(namespace string) string {
	prefix := "/apis"
	if k.resource.Group == "" {
		prefix = "/api"
	}
	return path.Join(prefix, k.resource.GroupVersion().String(), "namespaces", namespace, k.resource.Resource)
}

// mediaType is the format that a Go operator uses for the kind.
func (k *kind) mediaType() string {
	if k.custom != nil {
		return inJSON
	}
	return inProtobuf
}

// statusPatchType is the type of patch with which the kind's status is usually written.
func (k *kind) statusPatchType() types.PatchType {
	if k.custom != nil {
		return types.MergePatchType
	}
	return types.StrategicMergePatchType
}

// generate returns an object without a status, which belongs to a set.
func (s *side) generate(k *kind, name, set string) (object runtime.Object) {
	g := newGenerator(s.seed, name)
	if k.custom != nil {
		object = k.custom.object(s.seed, g, g.metadata(name, set))
	} else {
		object = k.build(g, g.metadata(name, set))
	}
	object.GetObjectKind().SetGroupVersionKind(k.resource.GroupVersion().WithKind(k.name))
	return object
}

// manifest returns an object as a user would write it down.
func manifest(object runtime.Object) ([]byte, error) {
	fields := toMap(object)
	delete(fields, "status")
	return json.Marshal(fields)
}

// statusPatch is valid as a merge patch, as a strategic merge patch and for server-side apply.
func (s *side) statusPatch(k *kind, name string) ([]byte, error) {
	return json.Marshal(map[string]any{
		"apiVersion": k.resource.GroupVersion().String(), "kind": k.name, "metadata": map[string]string{"name": name},
		"status": k.status(newGenerator(s.seed, name)),
	})
}

var protobufSerializer = protobuf.NewSerializer(scheme.Scheme, scheme.Scheme)

// create sends an object, and checks that the response has the wanted texts.
func (s *side) create(ctx context.Context, k *kind, namespace string, object runtime.Object, want ...string) error {
	encode := manifest
	if k.mediaType() == inProtobuf {
		encode = func(object runtime.Object) ([]byte, error) { return runtime.Encode(protobufSerializer, object) }
	}
	body, err := encode(object)
	if err != nil {
		return err
	}
	return s.do(ctx, request{method: http.MethodPost, path: k.collection(namespace),
		accept: k.mediaType(), contentType: k.mediaType(), body: body, want: append([]string{marker}, want...)})
}

// reportStatus gives an object its status, if the kind has one.
func (s *side) reportStatus(ctx context.Context, k *kind, namespace, name string) error {
	if k.status == nil {
		return nil
	}
	patch, err := s.statusPatch(k, name)
	if err != nil {
		return err
	}
	return s.do(ctx, request{method: http.MethodPatch, path: k.collection(namespace) + "/" + name + "/status",
		accept: k.mediaType(), contentType: string(k.statusPatchType()), body: patch, want: []string{statusStamp.text(0)}})
}

// fill creates the kind's collection in listNamespace, unless an earlier case has done so. It returns the number of objects.
func (s *side) fill(t *testing.T, k *kind) int {
	size := sized(k.listSize)
	if s.filled[k] {
		return size
	}
	plane.Each(t, size, func(ctx context.Context, i int) error {
		name := listedName(i)
		if err := s.create(ctx, k, listNamespace, s.generate(k, name, "listed")); err != nil {
			return err
		}
		return s.reportStatus(ctx, k, listNamespace, name)
	})
	s.filled[k] = true
	return size
}

func listedName(i int) string { return fmt.Sprintf("listed-%04d", i) }

// newSet returns an unused name for a set of objects in workNamespace, which are deleted when the case ends.
func (s *side) newSet(t *testing.T, kinds ...*kind) string {
	s.sets++
	set := fmt.Sprintf("set-%d", s.sets)
	t.Cleanup(func() {
		for _, k := range kinds {
			must(t, s.deleteSet(context.Background(), k, set))
		}
	})
	return set
}

func (s *side) deleteSet(ctx context.Context, k *kind, set string) error {
	return s.do(ctx, request{method: http.MethodDelete, path: k.collection(workNamespace) + "?" + selecting(setLabel, set), accept: k.mediaType()})
}

// checkCount fails the test unless a set has the wanted number of objects.
func (s *side) checkCount(t *testing.T, k *kind, set string, want int) {
	t.Helper()
	body, err := s.send(t.Context(), request{path: k.collection(workNamespace) + "?" + selecting(setLabel, set), accept: metadataFormat.accept})
	must(t, err)
	if got := countObjects(body); got != want {
		t.Fatalf("%s: got %d objects of the kind %s, want %d", s.Name, got, k.name, want)
	}
}
