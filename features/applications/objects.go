package applications

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/restmapper"

	"github.com/tripod-cluster/tripod/features/supply/bundle/generatedvalues"
	"github.com/tripod-cluster/tripod/internal/kube/apiwarnings"
)

// objectClient reads, applies and prunes objects of any kind during one round over all applications.
type objectClient struct {
	Applier
	restMapper           meta.RESTMapper
	unavailableAPIGroups []string              // API groups whose discovery failed
	claims               map[Ref][]objectClaim // by normalized Ref
}

func newObjectClient(a Applier) (*objectClient, error) {
	known := memory.NewMemCacheClient(a.Kube.Discovery())
	groups, err := restmapper.GetAPIGroupResources(known)
	if err != nil {
		return nil, fmt.Errorf("discover API resources: %w", err)
	}
	c := &objectClient{Applier: a, restMapper: restmapper.NewDiscoveryRESTMapper(groups)}
	if _, _, err := known.ServerGroupsAndResources(); err != nil {
		failed, _ := discovery.GroupDiscoveryFailedErrorGroups(err)
		for gv := range failed {
			c.unavailableAPIGroups = append(c.unavailableAPIGroups, gv.Group)
		}
	}
	return c, nil
}

// normalizeRef returns a Ref with the namespace that its object has in the API.
func (c *objectClient) normalizeRef(r Ref) Ref {
	if m, err := c.restMapper.RESTMapping(schema.GroupKind{Group: r.Group, Kind: r.Kind}); err == nil && m.Scope.Name() == meta.RESTScopeNameRoot {
		r.Namespace = ""
	} else {
		r.Namespace = cmp.Or(r.Namespace, metav1.NamespaceDefault)
	}
	return r
}

func (c *objectClient) resource(r Ref, versions ...string) (dynamic.ResourceInterface, error) {
	m, err := c.restMapper.RESTMapping(schema.GroupKind{Group: r.Group, Kind: r.Kind}, versions...)
	if err != nil {
		return nil, err
	}
	return c.Dynamic.Resource(m.Resource).Namespace(c.normalizeRef(r).Namespace), nil
}

// get returns nil if the object does not exist, or its kind does not.
func (c *objectClient) get(ctx context.Context, r Ref) (*unstructured.Unstructured, error) {
	resource, err := c.resource(r)
	if meta.IsNoMatchError(err) && !slices.Contains(c.unavailableAPIGroups, r.Group) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	live, err := resource.Get(ctx, r.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return live, nil
}

// patch sends a JSON merge patch.
func (c *objectClient) patch(ctx context.Context, live *unstructured.Unstructured, patch map[string]any, options metav1.PatchOptions) (*unstructured.Unstructured, error) {
	resource, err := c.resource(refOf(live))
	if err != nil {
		return nil, err
	}
	body, err := json.Marshal(patch)
	if err != nil {
		return nil, err
	}
	return resource.Patch(ctx, live.GetName(), types.MergePatchType, body, options)
}

// delete deletes the object that was read, and never a later one of the same name.
func (c *objectClient) delete(ctx context.Context, live *unstructured.Unstructured) error {
	resource, err := c.resource(refOf(live))
	if err != nil {
		return err
	}
	err = resource.Delete(ctx, live.GetName(), metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(live.GetUID())), PropagationPolicy: new(metav1.DeletePropagationBackground)})
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}

func (c *objectClient) createIfAbsent(ctx context.Context, r *Record, o *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	if live, err := c.get(ctx, refOf(o)); err != nil || live != nil {
		return live, err
	}
	return c.apply(ctx, r, o)
}

// apply creates or updates an object by server-side apply, notes its UID and warnings in the record, and returns it.
func (c *objectClient) apply(ctx context.Context, r *Record, manifest *unstructured.Unstructured) (*unstructured.Unstructured, error) {
	ref := refOf(manifest)
	resource, err := c.resource(ref, manifest.GroupVersionKind().Version)
	if err != nil {
		return nil, err
	}
	live, err := c.get(ctx, ref)
	if err != nil {
		return nil, err
	}
	o := manifest.DeepCopy()
	o.SetNamespace(c.normalizeRef(ref).Namespace)
	for _, field := range []string{"resourceVersion", "uid", "managedFields", "creationTimestamp"} { // as in the output of kubectl get
		unstructured.RemoveNestedField(o.Object, "metadata", field)
	}
	unstructured.RemoveNestedField(o.Object, "metadata", "annotations", Annotation)
	mergeDuplicates(o.Object)

	owns := live == nil || c.mayTakeOver(r.Name, live)
	if owns {
		if err := setAnnotation(o, Annotation, r.Name); err != nil {
			return nil, err
		}
	} else if !allowsSharedOwnership(ref) {
		return nil, notOwnedError(r.Name, []Ref{refOf(live)})
	}
	if live != nil {
		if live.GetDeletionTimestamp() != nil {
			return nil, errors.New("it is being deleted, and is created again when it is gone")
		}
		if err := c.transferFields(ctx, r.Name, live); err != nil {
			return nil, err
		}
		o.SetUID(live.GetUID()) // The API refuses the request if the object was replaced since the check.
	}
	options := metav1.ApplyOptions{FieldManager: fieldManager(r.Name), Force: owns && live != nil}
	var warnings []string
	ctx = apiwarnings.Collect(ctx, &warnings)
	send := func(existing *unstructured.Unstructured) (*unstructured.Unstructured, error) {
		desired, err := r.holdRepeatedWork(o, existing)
		if err != nil {
			return nil, err
		}
		return resource.Apply(ctx, o.GetName(), desired, options)
	}
	applied, err := send(live)
	if live != nil && isJob(ref) && isImmutableFieldError(err) && !isExemptFromPruning(live) {
		// A Job cannot be changed, and the Job of a new version must run.
		if err := c.delete(ctx, live); err != nil {
			return nil, err
		}
		o.SetUID("")
		applied, err = send(nil)
	}
	if !owns && apierrors.IsConflict(err) {
		return nil, fmt.Errorf("it is shared with others who set a field differently; make the values agree: %w", err)
	}
	if err != nil {
		return nil, err
	}
	r.uids[ref] = applied.GetUID()
	for _, name := range generatedvalues.Replaced(live, applied) {
		warnings = append(warnings, "the manifests have replaced the generated value in "+name+", which a database or another service may still expect")
	}
	if isHeld(applied) && applied.GetAnnotations()[hookRunAnnotation] == "" {
		warnings = append(warnings, "it was held back, "+heldWorkAdvice(applied))
	}
	r.addWarnings(ref, warnings)
	return applied, nil
}

func setAnnotation(o *unstructured.Unstructured, key, value string) error {
	if annotations, _, _ := unstructured.NestedFieldNoCopy(o.Object, "metadata", "annotations"); annotations == nil {
		o.SetAnnotations(map[string]string{})
	}
	return unstructured.SetNestedField(o.Object, value, "metadata", "annotations", key)
}

// isImmutableFieldError reports whether an update was refused only for changing immutable fields. If the manifest has another
// fault as well, its object could be deleted but not created again.
func isImmutableFieldError(err error) bool {
	var status apierrors.APIStatus
	if !apierrors.IsInvalid(err) || !errors.As(err, &status) || status.Status().Details == nil {
		return false
	}
	causes := status.Status().Details.Causes
	return len(causes) > 0 && !slices.ContainsFunc(causes, func(c metav1.StatusCause) bool {
		return c.Field != "spec.template" && !strings.HasSuffix(c.Message, "field is immutable") && !strings.Contains(c.Message, "can only be modified")
	})
}

// transferToOtherApplication applies another application's version of an object. An application that is not fully applied does that
// itself later, after its hooks.
func (c *objectClient) transferToOtherApplication(ctx context.Context, from *Record, live *unstructured.Unstructured, claims []objectClaim) error {
	owner := live.GetAnnotations()[Annotation]
	i := slices.IndexFunc(claims, func(cl objectClaim) bool {
		return cl.object != nil && cl.record.isApplied() && (owner == from.Name || owner == cl.record.Name && hasManager(live, fieldManager(from.Name)))
	})
	if i < 0 || live.GetDeletionTimestamp() != nil || isNamespace(refOf(live)) {
		return nil
	}
	values, err := c.resolveGeneratedValues(ctx, claims[i].record, claims[i].chart, claims[i].operation)
	if err != nil {
		return err
	}
	if err := c.applyWithValues(ctx, claims[i].record, claims[i].object, values); err != nil {
		return err
	}
	return claims[i].record.save(ctx, c.recordStore())
}

func isJob(r Ref) bool { return r.Group == "batch" && r.Kind == "Job" }

func isNamespace(r Ref) bool { return r.Group == "" && r.Kind == "Namespace" }

// deletionLosesData reports whether deleting an object of this kind destroys something that no manifest can bring back.
func deletionLosesData(r Ref) bool {
	return slices.Contains([]string{"Namespace", "PersistentVolumeClaim", "PersistentVolume", "CustomResourceDefinition", "VolumeSnapshot", "VolumeSnapshotContent"}, r.Kind)
}

func isExemptFromPruning(live *unstructured.Unstructured) bool {
	return strings.EqualFold(strings.TrimSpace(live.GetAnnotations()["helm.sh/resource-policy"]), "keep")
}
