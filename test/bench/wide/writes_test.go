//go:build system

package wide

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/types"

	"github.com/tripod-cluster/tripod/test/harness/plane"
)

func writeCases() (all []benchCase) {
	for _, k := range []*kind{configMap, deployment, smallCustom, largeCustom} {
		all = append(all, createAndDelete(k), deleteCollection(k), noOpApply(k))
		for _, c := range []change{update, jsonPatch, mergePatch, apply} {
			all = append(all, c.on(k))
		}
	}
	for _, k := range []*kind{deployment, smallCustom, largeCustom} {
		all = append(all, updateStatus.on(k), patchStatus.on(k))
	}
	for _, k := range []*kind{pod, service, smallSecret, largeSecret} {
		all = append(all, createAndDelete(k))
	}
	return append(all,
		strategicPatch.on(configMap), strategicPatch.on(deployment), scale.on(deployment), scale.on(largeCustom),
		applyStatus.on(largeCustom), patchStatus.on(pod), update.on(largeSecret), update.on(lease),
		singleStep(event.title, "create", func(t *testing.T, s *side) step { return s.createStep(t, event, s.newSet(t, event)) }))
}

func createAndDelete(k *kind) benchCase {
	return benchCase{subject: k.title, rows: []string{"create", "delete"}, setUp: func(t *testing.T, s *side) []step {
		set := s.newSet(t, k)
		name := func(n int64) string { return fmt.Sprintf("%s-%d", set, n) }
		return []step{{
			run: func(_ int, n int64) error {
				return s.create(t.Context(), k, workNamespace, s.generate(k, name(n), set))
			},
			verify: func(operations int) { s.checkCount(t, k, set, operations) },
		}, {
			run: func(_ int, n int64) error {
				return s.do(t.Context(), request{method: http.MethodDelete, path: k.collection(workNamespace) + "/" + name(n), accept: k.mediaType()})
			},
			verify: func(int) { s.checkCount(t, k, set, 0) },
		}}
	}}
}

// createStep creates objects that stay until the case ends. Each response must have the wanted texts.
func (s *side) createStep(t *testing.T, k *kind, set string, want ...string) step {
	created := 0
	return step{
		run: func(_ int, n int64) error {
			return s.create(t.Context(), k, workNamespace, s.generate(k, fmt.Sprintf("%s-%d", set, created+int(n)), set), want...)
		},
		verify: func(operations int) {
			created += operations
			s.checkCount(t, k, set, created)
		},
	}
}

func deleteCollection(k *kind) benchCase {
	const size = 30
	c := singleStep(k.title, fmt.Sprintf("deletecollection of %d", size), func(t *testing.T, s *side) step {
		set := s.newSet(t, k)
		return step{
			prepare: func() {
				plane.Each(t, sized(size), func(ctx context.Context, i int) error {
					return s.create(ctx, k, workNamespace, s.generate(k, fmt.Sprintf("%s-%d", set, i), set))
				})
			},
			run:    func(int, int64) error { return s.deleteSet(t.Context(), k, set) },
			verify: func(int) { s.checkCount(t, k, set, 0) },
		}
	})
	c.clients, c.operations = 1, 1
	return c
}

// objectsPerClient is how many objects each client changes in turn. No two clients share one, so writes do not conflict.
const objectsPerClient = 3

// editedObject is an object that one client changes again and again.
type editedObject struct {
	kind        *kind
	name, path  string
	manifest    []byte
	statusPatch []byte
	latest      []byte   // the last response, in the kind's media type
	written     []string // texts that the last write has stored
}

// workingSet has the objects of a case, as an operator has applied them.
type workingSet struct {
	name    string
	objects []*editedObject
	turns   [defaultClients]int
}

func (s *side) newWorkingSet(t *testing.T, k *kind) *workingSet {
	w := &workingSet{name: s.newSet(t, k), objects: make([]*editedObject, defaultClients*objectsPerClient)}
	plane.Each(t, len(w.objects), func(ctx context.Context, i int) (err error) {
		name := fmt.Sprintf("%s-%d", w.name, i)
		o := &editedObject{kind: k, name: name, path: k.collection(workNamespace) + "/" + name}
		w.objects[i] = o
		if o.manifest, err = manifest(s.generate(k, name, w.name)); err != nil {
			return err
		}
		if err := s.do(ctx, o.applyRequest("", o.manifest)); err != nil {
			return err
		}
		if k.status != nil {
			if o.statusPatch, err = s.statusPatch(k, name); err != nil {
				return err
			}
		}
		return s.reportStatus(ctx, k, workNamespace, name)
	})
	for _, o := range w.objects {
		if k == deployment { // Its controller must have written the status, or the first update would conflict.
			plane.Await(t, "the status of "+o.path, func(ctx context.Context) error {
				return s.do(ctx, request{path: o.path, want: []string{`"observedGeneration":1`, `"DeploymentPaused"`, `"MinimumReplicasUnavailable"`}})
			})
		}
		var err error
		o.latest, err = s.send(t.Context(), request{path: o.path, accept: k.mediaType()})
		must(t, err)
	}
	return w
}

// next returns the object that a client changes next.
func (w *workingSet) next(client int) *editedObject {
	w.turns[client]++
	return w.objects[client*objectsPerClient+w.turns[client]%objectsPerClient]
}

// A change is a way to write a new revision of an object.
type change struct {
	name string
	// request returns the write. Its wanted texts must also be in the stored object.
	request func(o *editedObject, revision int64) (request, error)
}

func (c change) on(k *kind) benchCase {
	return singleStep(k.title, c.name, func(t *testing.T, s *side) step { return c.step(t, s, s.newWorkingSet(t, k)) })
}

func (c change) step(t *testing.T, s *side, w *workingSet) step {
	return step{
		run: func(client int, _ int64) error {
			o := w.next(client)
			r, err := c.request(o, s.revisions.Add(1))
			if err != nil {
				return err
			}
			o.written = r.want
			o.latest, err = s.send(t.Context(), r)
			return err
		},
		verify: func(int) {
			for _, o := range w.objects {
				stored := request{path: o.path, want: o.written}
				if o.kind.name == "Secret" { // JSON has the data in base64.
					stored.accept = inProtobuf
				}
				must(t, s.do(t.Context(), stored))
			}
		},
	}
}

var (
	update = change{"update", func(o *editedObject, revision int64) (request, error) {
		if o.kind == deployment { // After a change of the spec, the controller's write would conflict with the next update.
			return o.updateRequest("", labelStamp, revision)
		}
		return o.updateRequest("", specStamp, revision)
	}}
	updateStatus = change{"update status", func(o *editedObject, revision int64) (request, error) {
		return o.updateRequest("/status", statusStamp, revision)
	}}
	jsonPatch = change{"JSON patch", func(o *editedObject, revision int64) (request, error) {
		text := specStamp.text(revision)
		patch := fmt.Appendf(nil, `[{"op":"replace","path":"/%s","value":%q}]`, strings.Join(o.kind.stampField, "/"), text)
		return o.patchRequest("", types.JSONPatchType, patch, text), nil
	}}
	mergePatch = change{"merge patch", func(o *editedObject, revision int64) (request, error) {
		text := specStamp.text(revision)
		return o.patchRequest("", types.MergePatchType, nested(o.kind.stampField, text), text), nil
	}}
	strategicPatch = change{"strategic merge patch", func(o *editedObject, revision int64) (request, error) {
		text := specStamp.text(revision)
		patch := nested(o.kind.stampField, text)
		if o.kind == deployment { // This is the patch of `kubectl set image`, which merges a list by its key.
			patch = fmt.Appendf(nil, `{"spec":{"template":{"spec":{"containers":[{"name":%q,"image":"registry.example/server:%s"}]}}}}`, mainContainer, text)
		}
		return o.patchRequest("", types.StrategicMergePatchType, patch, text), nil
	}}
	patchStatus = change{"patch status", func(o *editedObject, revision int64) (request, error) {
		patch, err := statusStamp.set(o.statusPatch, revision)
		return o.patchRequest("/status", o.kind.statusPatchType(), patch, statusStamp.text(revision)), err
	}}
	apply = change{"apply", func(o *editedObject, revision int64) (request, error) {
		body, err := specStamp.set(o.manifest, revision)
		return o.applyRequest("", body, specStamp.text(revision)), err
	}}
	applyStatus = change{"apply status", func(o *editedObject, revision int64) (request, error) {
		body, err := statusStamp.set(o.statusPatch, revision)
		return o.applyRequest("/status", body, statusStamp.text(revision)), err
	}}
	scale = change{"scale", func(o *editedObject, revision int64) (request, error) {
		replicas := fmt.Sprintf(`"replicas":%d`, 10+revision%90) // With two digits, no number is a prefix of another.
		r := o.patchRequest("/scale", types.MergePatchType, []byte(`{"spec":{`+replicas+`}}`), replicas)
		r.accept = inJSON
		return r, nil
	}}
)

// updateRequest sends the last response back with one change, as a controller does with an object from its cache.
func (o *editedObject) updateRequest(subresource string, changed stamp, revision int64) (request, error) {
	body, err := changed.set(o.latest, revision)
	return request{method: http.MethodPut, path: o.path + subresource, accept: o.kind.mediaType(), contentType: o.kind.mediaType(),
		body: body, want: []string{changed.text(revision)}}, err
}

func (o *editedObject) patchRequest(suffix string, patchType types.PatchType, patch []byte, want ...string) request {
	return request{method: http.MethodPatch, path: o.path + suffix, accept: o.kind.mediaType(), contentType: string(patchType), body: patch, want: want}
}

func (o *editedObject) applyRequest(subresource string, body []byte, want ...string) request {
	return o.patchRequest(subresource+"?force=true&fieldManager="+operatorName, types.ApplyPatchType, body, want...)
}

// nested returns a JSON object that has only the field at a path.
func nested(path []string, value string) []byte {
	encoded := fmt.Appendf(nil, "%q", value)
	for _, key := range slices.Backward(path) {
		encoded = fmt.Appendf(nil, "{%q:%s}", key, encoded)
	}
	return encoded
}

var resourceVersionField = regexp.MustCompile(`"resourceVersion":"(\d+)"`)

// noOpApply repeats the apply that has created each object, as a GitOps tool does. The object's version must not change.
func noOpApply(k *kind) benchCase {
	return singleStep(k.title, "no-op apply", func(t *testing.T, s *side) step {
		w, versions := s.newWorkingSet(t, k), map[*editedObject]string{}
		for _, o := range w.objects {
			body, err := s.send(t.Context(), request{path: o.path, want: []string{`"resourceVersion"`}})
			must(t, err)
			versions[o] = string(resourceVersionField.Find(body))
		}
		return change{request: func(o *editedObject, _ int64) (request, error) {
			r := o.applyRequest("", o.manifest, versions[o])
			r.accept = inJSON
			return r, nil
		}}.step(t, s, w)
	})
}

// namespaceCase measures the wall time from the deletion of an empty namespace until it is gone.
func namespaceCase() benchCase {
	c := singleStep("Empty namespace", "delete, wall time", func(t *testing.T, s *side) step {
		path := func(n int64) string { return fmt.Sprintf("/api/v1/namespaces/empty-%d", n) }
		for n := range defaultClients {
			createNamespace(t, s.client, fmt.Sprintf("empty-%d", n+1))
		}
		return step{run: func(_ int, n int64) error {
			if err := s.do(t.Context(), request{method: http.MethodDelete, path: path(n), want: []string{`"Terminating"`}}); err != nil {
				return err
			}
			return s.awaitDeletion(t.Context(), path(n))
		}}
	})
	c.operations, c.once, c.byWallTime = defaultClients, true, true
	return c
}
