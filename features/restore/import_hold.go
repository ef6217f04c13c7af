package restore

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"sigs.k8s.io/yaml"
)

// The label importStateLabel of a Namespace takes these values in turn.
const (
	stateCopying  = "copying"
	stateHeld     = "held"
	stateStarting = "starting"
	stateStarted  = "started"
)

const (
	importStateLabel = "tripod.dev/import"
	// importBlockLabel applies holdPolicy to a Namespace.
	importBlockLabel = "tripod.dev/import-hold"
	// heldCountKey annotates a Namespace with the number of its held objects, until the start has created them.
	heldCountKey = "tripod.dev/import-held-count"
	// runningKey annotates a held Namespace with an object that was running in the old cluster during the last import.
	runningKey = "tripod.dev/import-running"
	// UnstartedImports is the label selector of the Namespaces that wait for `controld import start`.
	UnstartedImports = importStateLabel + " in (" + stateCopying + "," + stateHeld + "," + stateStarting + ")"
)

// recordType is the label of a Secret that stores one object for the start. Its value is the Namespace's UID. The Secrets
// are in kube-system, because whoever can write them can create any object.
type recordType string

const (
	recordHeld recordType = "tripod.dev/import-held"
	// recordCopied has the name, the digest and the old owners of an object that the import has created.
	recordCopied recordType = "tripod.dev/import-copied"
)

const recordKey = "object.v1.json.gz"

const holdPolicyName = "tripod-import-hold"

// holdPolicy keeps other clients, such as a GitOps controller, from starting the application in a held namespace.
var holdPolicy = []string{`
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: ` + holdPolicyName + `}
spec:
  matchConstraints:
    namespaceSelector: {matchLabels: {` + importBlockLabel + `: "true"}}
    objectSelector: {matchExpressions: [{key: ` + mountLabel + `, operator: DoesNotExist}]}
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}
    - {apiGroups: [""], apiVersions: [v1], operations: [CREATE, UPDATE], resources: [services]}
  validations:
  - expression: request.resource.resource == 'services' && dyn(object.spec).type != 'LoadBalancer'
    message: the namespace is held until you run 'controld import start'
    reason: Forbidden
`, `
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: ` + holdPolicyName + `}
spec: {policyName: ` + holdPolicyName + `, validationActions: [Deny]}
`}

func importState(namespace *object) string {
	if namespace == nil {
		return ""
	}
	return namespace.GetLabels()[importStateLabel]
}

// core returns the client for a resource of the core API group.
func (c *Cluster) core(resource, namespace string) dynamic.ResourceInterface {
	return c.Client.Resource(corev1.SchemeGroupVersion.WithResource(resource)).Namespace(namespace)
}

func mergePatch(ctx context.Context, client dynamic.ResourceInterface, name, key string, value map[string]any, subresource ...string) error {
	patch, err := json.Marshal(map[string]any{key: value})
	if err != nil {
		return err
	}
	_, err = client.Patch(ctx, name, types.MergePatchType, patch, metav1.PatchOptions{FieldManager: "controld-import"}, subresource...)
	return err
}

// setImportState fails if the Namespace has left the state that the caller saw, so an import cannot undo a start.
func (c *Cluster) setImportState(ctx context.Context, namespace, from, to string, block bool) error {
	client := c.core("namespaces", "")
	live, err := client.Get(ctx, namespace, metav1.GetOptions{})
	if err != nil {
		return err
	}
	if importState(live) != from {
		return fmt.Errorf("another `controld import` is working on namespace %s", namespace)
	}
	labels := map[string]any{importStateLabel: to, importBlockLabel: nil}
	if block {
		labels[importBlockLabel] = "true"
	}
	return mergePatch(ctx, client, namespace, "metadata", map[string]any{"resourceVersion": live.GetResourceVersion(), "labels": labels})
}

// annotateNamespace removes the annotations whose values are empty.
func (c *Cluster) annotateNamespace(ctx context.Context, namespace string, annotations map[string]string) error {
	patch := map[string]*string{}
	for key, value := range annotations {
		patch[key] = nil
		if value != "" {
			patch[key] = &value
		}
	}
	return mergePatch(ctx, c.core("namespaces", ""), namespace, "metadata", map[string]any{"annotations": patch})
}

// lacksHeldObjects reports whether the import has stored more held objects than were found.
func lacksHeldObjects(namespace *object, found int) bool {
	count, err := strconv.Atoi(namespace.GetAnnotations()[heldCountKey])
	if err != nil {
		return found == 0 && importState(namespace) == stateHeld
	}
	return found < count
}

// ensure creates an object unless it exists.
func (c *Cluster) ensure(ctx context.Context, o runtime.Object) error {
	if err := c.createTyped(ctx, o); !apierrors.IsAlreadyExists(err) {
		return err
	}
	return nil
}

func (c *Cluster) createTyped(ctx context.Context, o runtime.Object) error {
	fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
	if err != nil {
		return err
	}
	converted := &object{Object: fields}
	client, err := c.resource(converted.GroupVersionKind(), converted.GetNamespace())
	if err != nil {
		return err
	}
	_, err = client.Create(ctx, converted, metav1.CreateOptions{})
	return err
}

func (c *Cluster) ensureHoldPolicy(ctx context.Context) error {
	for _, source := range holdPolicy {
		o := &object{}
		if err := yaml.Unmarshal([]byte(source), o); err != nil {
			return err
		}
		if err := c.ensure(ctx, o); err != nil {
			return fmt.Errorf("create %s: %w", refOf(o), err)
		}
	}
	return nil
}

// writeRecord creates or replaces an object's record. Deleting the Namespace deletes its records.
func (c *Cluster) writeRecord(ctx context.Context, namespace *object, kind recordType, o *object) error {
	var compressed bytes.Buffer
	w, _ := gzip.NewWriterLevel(&compressed, gzip.BestCompression) // The level is valid, and a large object must fit in a Secret.
	if err := errors.Join(json.NewEncoder(w).Encode(o), w.Close()); err != nil {
		return err
	}
	hash := sha256.Sum256(fmt.Append(nil, namespace.GetUID(), kind, idOf(o)))
	name := fmt.Sprintf("import-%s-%x", namespace.GetName(), hash[:12])
	err := c.createTyped(ctx, &corev1.Secret{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: kindSecret},
		ObjectMeta: metav1.ObjectMeta{
			Name: name, Namespace: metav1.NamespaceSystem,
			Labels:          map[string]string{string(kind): string(namespace.GetUID())},
			OwnerReferences: []metav1.OwnerReference{{APIVersion: "v1", Kind: kindNamespace, Name: namespace.GetName(), UID: namespace.GetUID()}},
		},
		Type: importStateLabel,
		Data: map[string][]byte{recordKey: compressed.Bytes()},
	})
	if !apierrors.IsAlreadyExists(err) {
		return err
	}
	return mergePatch(ctx, c.core("secrets", metav1.NamespaceSystem), name, "data", map[string]any{recordKey: compressed.Bytes()})
}

// writeRecords stores a record for the object of each step.
func (c *Cluster) writeRecords(ctx context.Context, namespace *object, kind recordType, steps []*Step) error {
	activity := "recording the objects of namespace " + namespace.GetName()
	return inParallel(ctx, c, activity, steps, func(ctx context.Context, s *Step) error {
		content := s.saved
		if kind == recordCopied {
			content = copyRecord(s.saved)
		}
		if err := c.writeRecord(ctx, namespace, kind, content); err != nil {
			return fmt.Errorf("store the record of %s: %w", s.Ref, err)
		}
		return nil
	})
}

func (kind recordType) of(namespace *object) metav1.ListOptions {
	return metav1.ListOptions{LabelSelector: string(kind) + "=" + string(namespace.GetUID())}
}

// readRecords returns the stored objects of a Namespace, which may be nil, by their IDs.
func (c *Cluster) readRecords(ctx context.Context, namespace *object, kind recordType) (map[string]*object, error) {
	if namespace == nil {
		return nil, nil
	}
	list, err := c.core("secrets", metav1.NamespaceSystem).List(ctx, kind.of(namespace))
	if err != nil {
		return nil, fmt.Errorf("list the held objects: %w", err)
	}
	objects := map[string]*object{}
	for _, record := range list.Items {
		o := &object{}
		if decodeCompressed(base64Field(&record, "data", recordKey), o) != nil {
			return nil, fmt.Errorf("cannot decode Secret kube-system/%s: delete it, and repeat the import", record.GetName())
		}
		objects[idOf(o)] = o
	}
	return objects, nil
}

func (c *Cluster) deleteSelected(ctx context.Context, activity string, client dynamic.ResourceInterface, selection metav1.ListOptions) (int, error) {
	list, err := client.List(ctx, selection)
	if err != nil {
		return 0, err
	}
	return len(list.Items), inParallel(ctx, c, activity, list.Items, func(ctx context.Context, o object) error {
		if err := client.Delete(ctx, o.GetName(), metav1.DeleteOptions{}); !apierrors.IsNotFound(err) {
			return err
		}
		return nil
	})
}
