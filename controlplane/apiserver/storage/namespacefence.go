package storage

import (
	"context"
	"fmt"
	"path"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/v3/kubernetes"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kstorage "k8s.io/apiserver/pkg/storage"
)

var namespacesResource = corev1.Resource("namespaces")

// namespaceStorage reads the namespaces for fencedClient.
type namespaceStorage struct {
	storage                    kstorage.Interface
	newObject                  func() runtime.Object
	rootPrefix, resourcePrefix string
}

// namespaceState is the zero value for a namespace that does not exist.
type namespaceState struct {
	revision    int64
	terminating bool
}

func (s namespaceState) acceptsObjects() bool { return s.revision != 0 && !s.terminating }

// get reads from this peer's store if resourceVersion is "0", and is linearizable if it is empty.
func (n *namespaceStorage) get(ctx context.Context, name, resourceVersion string) (namespaceState, error) {
	object := n.newObject()
	err := n.storage.Get(ctx, path.Join(n.resourcePrefix, name), kstorage.GetOptions{ResourceVersion: resourceVersion}, object)
	if kstorage.IsNotFound(err) {
		return namespaceState{}, nil
	}
	if err != nil {
		return namespaceState{}, err
	}
	metadata, err := meta.Accessor(object)
	if err != nil {
		return namespaceState{}, err
	}
	revision, err := n.storage.Versioner().ObjectResourceVersion(object)
	return namespaceState{revision: int64(revision), terminating: metadata.GetDeletionTimestamp() != nil}, err
}

// fencedClient guarantees that an object is created only at a revision at which its namespace exists and is not
// terminating. Admission checks the same, but in a cache that may lag, and long before the write. Here the check is a
// comparison in the write's own transaction, so it holds however slow the request is or however far this peer is behind.
type fencedClient struct {
	*direct
	resource  schema.GroupResource
	keyPrefix string // with a trailing slash
}

func (c fencedClient) OptimisticPut(ctx context.Context, key string, value []byte, rev int64, o kubernetes.PutOptions) (kubernetes.PutResponse, error) {
	namespace, name, namespaced := strings.Cut(strings.TrimPrefix(key, c.keyPrefix), "/")
	if rev != 0 || !namespaced {
		return c.direct.OptimisticPut(ctx, key, value, rev, o)
	}
	namespaces := c.b.namespaces.Load()
	if namespaces == nil {
		return kubernetes.PutResponse{}, fmt.Errorf("create %s: namespaces have no storage", key)
	}
	namespaceKey := []byte(path.Join("/", namespaces.rootPrefix, namespaces.resourcePrefix, namespace))
	var response kubernetes.PutResponse
	var compared int64
	for {
		state, err := namespaces.get(ctx, namespace, "0")
		if err == nil && !state.acceptsObjects() { // This peer may not have the namespace's creation yet.
			state, err = namespaces.get(ctx, namespace, "")
		}
		switch {
		case err != nil:
			return kubernetes.PutResponse{}, err
		case state.revision == 0:
			return kubernetes.PutResponse{}, apierrors.NewNotFound(namespacesResource, namespace)
		case state.terminating:
			return kubernetes.PutResponse{}, terminatingError(c.resource, namespace, name)
		case state.revision == compared: // This peer has applied the failed attempt, so it failed because the object exists.
			return response, nil
		}
		compared = state.revision
		response, err = c.put(ctx, value, []*pb.Compare{unchangedSince([]byte(key), 0), unchangedSince(namespaceKey, compared)}, o)
		if err != nil || response.Succeeded {
			return response, err
		}
	}
}

// terminatingError must equal the error of the admission plugin NamespaceLifecycle, because clients test for its cause.
func terminatingError(resource schema.GroupResource, namespace, name string) error {
	err := apierrors.NewForbidden(resource, name, fmt.Errorf("unable to create new content in namespace %s because it is being terminated", namespace))
	err.ErrStatus.Details.Causes = []metav1.StatusCause{{
		Type: corev1.NamespaceTerminatingCause, Field: "metadata.namespace", Message: fmt.Sprintf("namespace %s is being terminated", namespace),
	}}
	return err
}
