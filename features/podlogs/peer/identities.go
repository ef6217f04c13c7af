package peer

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/client-go/kubernetes"

	"github.com/tripod-cluster/tripod/features/podlogs"
	"github.com/tripod-cluster/tripod/features/podlogs/podlogsapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

// localRead needs no quorum.
var localRead = metav1.GetOptions{ResourceVersion: "0"}

// namespace is the namespace that has a name now.
type namespace struct {
	uid types.UID
	// created is a revision of the store.
	created      int64
	creationTime time.Time
}

// currentNamespace checks the object against the store, because a cache could still have its predecessor.
func (s *server) currentNamespace(ctx context.Context, client kubernetes.Interface, name string) (namespace, error) {
	object, err := client.CoreV1().Namespaces().Get(ctx, name, localRead)
	if err != nil {
		return namespace{}, err
	}
	stored, err := s.store.Range(&pb.RangeRequest{Key: []byte("/registry/namespaces/" + name), KeysOnly: true})
	if err != nil {
		return namespace{}, err
	}
	if len(stored.Kvs) == 0 || revisionOf(object) < stored.Kvs[0].CreateRevision {
		return namespace{}, apierrors.NewNotFound(corev1.Resource("namespaces"), name)
	}
	return namespace{uid: object.UID, created: stored.Kvs[0].CreateRevision, creationTime: object.CreationTimestamp.Time}, nil
}

// revisionOf returns 0, which fails every check, if the object has no revision.
func revisionOf(object metav1.Object) int64 {
	revision, err := strconv.ParseInt(object.GetResourceVersion(), 10, 64)
	if err != nil {
		return 0
	}
	return revision
}

func (s *server) identify(ctx context.Context, request podlogs.IdentityRequest) (map[types.UID]podlogs.Identity, error) {
	if len(request.Pods) > podlogs.MaxPodsPerRequest {
		return nil, hostapi.WithStatus(http.StatusBadRequest, fmt.Errorf("ask about at most %d pods at a time", podlogs.MaxPodsPerRequest))
	}
	client, err := s.client()
	if err != nil {
		return nil, err
	}
	identities := map[types.UID]podlogs.Identity{}
	for _, text := range request.Pods {
		parts := strings.Split(text, "/")
		if len(parts) != 3 || parts[2] == "" {
			return nil, hostapi.WithStatus(http.StatusBadRequest, fmt.Errorf("%.80q is not NAMESPACE/NAME/UID", text))
		}
		uid := types.UID(parts[2])
		identity, err := s.identifyPod(ctx, client, parts[0], parts[1], uid)
		if err != nil && !apierrors.IsNotFound(err) {
			return nil, err
		}
		if identity != nil {
			identities[uid] = *identity
		}
	}
	return identities, nil
}

// identifyPod returns nil unless the pod is on the calling node, and belongs to the current namespace.
func (s *server) identifyPod(ctx context.Context, client kubernetes.Interface, namespaceName, name string, uid types.UID) (*podlogs.Identity, error) {
	pod, err := client.CoreV1().Pods(namespaceName).Get(ctx, name, localRead)
	if err != nil {
		return nil, err
	}
	isMirror := pod.Annotations[corev1.MirrorPodAnnotationKey] == string(uid) // The node knows a static pod by this UID.
	if pod.Spec.NodeName != hostapi.CallingNode(ctx) || pod.UID != uid && !isMirror {
		return nil, nil
	}
	current, err := s.currentNamespace(ctx, client, namespaceName)
	if err != nil || revisionOf(pod) <= current.created {
		return nil, err
	}
	workloads, err := workloadsOf(ctx, client, pod)
	if err != nil {
		return nil, err
	}
	return &podlogs.Identity{NamespaceUID: current.uid, Workloads: workloads}, nil
}

func workloadsOf(ctx context.Context, client kubernetes.Interface, pod *corev1.Pod) ([]string, error) {
	owner := controllerOf(pod)
	if owner == nil {
		return nil, nil
	}
	workloads := []string{workloadName(owner)}
	switch owner.Kind {
	case "ReplicaSet":
		// The name is enough, and outlives the ReplicaSet.
		if deployment, found := strings.CutSuffix(owner.Name, "-"+pod.Labels[appsv1.DefaultDeploymentUniqueLabelKey]); found {
			workloads = append(workloads, "deployment/"+deployment)
		}
	case "Job":
		job, err := client.BatchV1().Jobs(pod.Namespace).Get(ctx, owner.Name, localRead)
		if apierrors.IsNotFound(err) {
			break
		}
		if err != nil {
			return nil, err
		}
		if cronJob := controllerOf(job); cronJob != nil {
			workloads = append(workloads, workloadName(cronJob))
		}
	}
	return workloads, nil
}

// controllerOf returns nil for an owner that no query can name. The API does not validate the names of owners, and one
// that cannot be looked up must not fail the request for the node's other pods.
func controllerOf(object metav1.Object) *metav1.OwnerReference {
	owner := metav1.GetControllerOf(object)
	if owner == nil || !slices.Contains(podlogsapi.Kinds, strings.ToLower(owner.Kind)) || len(validation.IsDNS1123Subdomain(owner.Name)) > 0 {
		return nil
	}
	return owner
}

func workloadName(owner *metav1.OwnerReference) string {
	return strings.ToLower(owner.Kind) + "/" + owner.Name
}
