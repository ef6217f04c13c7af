package nodeagent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	v1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	coreinformers "k8s.io/client-go/informers/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"

	"github.com/tripod-cluster/tripod/internal/host/delay"
	"github.com/tripod-cluster/tripod/nodeagent/env"
	"github.com/tripod-cluster/tripod/nodeagent/internal/checkpoint"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
	"github.com/tripod-cluster/tripod/nodeagent/recall"
)

// The checkpoint keys of a pod's linked Services and RuntimeClass handler.
var (
	servicesCheckpointKey       = recall.ObjectKey{Kind: "services"}
	runtimeHandlerCheckpointKey = recall.ObjectKey{Kind: "handler"}
)

// envResolver reads the ConfigMaps, Secrets, Services and RuntimeClass that a pod needs in order to start. It
// checkpoints them, so that the pod can start again without the API server.
type envResolver struct {
	nodeName               string
	client                 kubernetes.Interface
	services               coreinformers.ServiceInformer
	objectCache            *objects
	checkpoints            *checkpoint.Store
	hostIPs                func() []string
	allocatable            func() v1.ResourceList
	podDir                 func(types.UID) string
	activePods             func() []*v1.Pod
	initialPodListReceived func() bool
}

// facts returns the inputs for a pod's environment variables and downward API.
func (r *envResolver) facts(pod *v1.Pod) env.Facts {
	f := env.Facts{NodeName: r.nodeName, HostIPs: r.hostIPs(), Allocatable: r.allocatable(), Objects: podConfigMapSecretReader{r.objectCache, r.checkpoints, pod},
		VolumesDir: filepath.Join(r.podDir(pod.UID), "volumes")}
	if r.servicesSynced() {
		f.Services, _ = r.services.Lister().List(labels.Everything()) // Listing from the cache cannot fail.
	}
	for _, ip := range pod.Status.PodIPs {
		f.PodIPs = append(f.PodIPs, ip.IP)
	}
	return f
}

// runtimeHandler returns the handler of the pod's RuntimeClass, or "" for the default.
func (r *envResolver) runtimeHandler(ctx context.Context, pod *v1.Pod) (string, error) {
	if pod.Spec.RuntimeClassName == nil || *pod.Spec.RuntimeClassName == "" {
		return "", nil
	}
	return checkpoint.Fetch(r.checkpoints, pod, runtimeHandlerCheckpointKey, func() (string, error) {
		rc, err := r.client.NodeV1().RuntimeClasses().Get(ctx, *pod.Spec.RuntimeClassName, metav1.GetOptions{})
		if err != nil {
			return "", fmt.Errorf("runtime class %s: %w", *pod.Spec.RuntimeClassName, err)
		}
		return rc.Handler, nil
	})
}

// linkedServices selects the Services that get environment variables in a pod.
func (r *envResolver) linkedServices(pod *v1.Pod, all []*v1.Service) ([]*v1.Service, error) {
	links := pod.Spec.EnableServiceLinks == nil || *pod.Spec.EnableServiceLinks
	return checkpoint.Fetch(r.checkpoints, pod, servicesCheckpointKey, func() (out []*v1.Service, err error) {
		if len(all) == 0 && !pods.Static(pod) {
			if all, err = r.servicesBeforeSync(links); err != nil {
				return nil, err
			}
		}
		for _, s := range all {
			if links && s.Namespace == pod.Namespace || s.Namespace == metav1.NamespaceDefault && s.Name == "kubernetes" {
				out = append(out, &v1.Service{ObjectMeta: metav1.ObjectMeta{Namespace: s.Namespace, Name: s.Name}, Spec: v1.ServiceSpec{ClusterIP: s.Spec.ClusterIP, Ports: s.Spec.Ports}})
			}
		}
		slices.SortFunc(out, func(x, y *v1.Service) int { return strings.Compare(x.Namespace+"/"+x.Name, y.Namespace+"/"+y.Name) })
		return out, nil
	})
}

func (r *envResolver) servicesSynced() bool { return r.services.Informer().HasSynced() }

// servicesBeforeSync returns the Services for a pod that starts before the Service informer has synced. A pod without
// service links needs only the kubernetes Service, for KUBERNETES_SERVICE_HOST.
func (r *envResolver) servicesBeforeSync(links bool) ([]*v1.Service, error) {
	if r.servicesSynced() { // The list has arrived since the caller looked.
		return r.services.Lister().List(labels.Everything())
	}
	if links {
		return nil, errors.New("services have not yet been read at least once, cannot construct envvars")
	}
	ctx, cancel := context.WithTimeout(context.Background(), objectTimeout)
	defer cancel()
	s, err := r.client.CoreV1().Services(metav1.NamespaceDefault).Get(ctx, "kubernetes", metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("get the Service kubernetes: %w", err)
	}
	return []*v1.Service{s}, nil
}

// keepCheckpointsComplete calls backfillCheckpoints at startup, and again after a failed write, until ctx ends.
func (r *envResolver) keepCheckpointsComplete(ctx context.Context) {
	r.backfillCheckpoints(ctx)
	for delay.Sleep(ctx, saveRetryInterval) {
		if r.checkpoints.TakeFailure() {
			r.backfillCheckpoints(ctx)
		}
	}
}

// backfillCheckpoints waits for the API server and then fetches every object that the running pods needed at their
// start. They may have been started by a noded that checkpointed less.
func (r *envResolver) backfillCheckpoints(ctx context.Context) {
	if r.checkpoints.Policy == checkpoint.StaticOnly || !cache.WaitForCacheSync(ctx.Done(), r.initialPodListReceived, r.servicesSynced) {
		return
	}
	for _, p := range r.activePods() {
		if p.Status.StartTime == nil {
			continue
		}
		// Errors are ignored. They recur at the next container start, which reports them.
		facts := r.facts(p)
		_, _ = r.linkedServices(p, facts.Services)
		_, _ = r.runtimeHandler(ctx, p)
		for _, c := range pods.Containers(p) {
			_, _ = env.Of(ctx, p, &c, facts)
		}
	}
}

// podConfigMapSecretReader reads the ConfigMaps and Secrets of one pod through its checkpoint.
type podConfigMapSecretReader struct {
	cache       *objects
	checkpoints *checkpoint.Store
	pod         *v1.Pod
}

func (o podConfigMapSecretReader) ConfigMap(ctx context.Context, namespace, name string) (*v1.ConfigMap, error) {
	return checkpoint.Fetch(o.checkpoints, o.pod, recall.ObjectKey{Kind: "configmap", Name: name}, func() (*v1.ConfigMap, error) {
		c, err := o.cache.ConfigMap(ctx, namespace, name)
		if err != nil {
			return nil, err
		}
		return &v1.ConfigMap{Data: c.Data, BinaryData: c.BinaryData}, nil
	})
}

func (o podConfigMapSecretReader) Secret(ctx context.Context, namespace, name string) (*v1.Secret, error) {
	return checkpoint.Fetch(o.checkpoints, o.pod, recall.ObjectKey{Kind: checkpoint.SecretKind, Name: name}, func() (*v1.Secret, error) {
		s, err := o.cache.Secret(ctx, namespace, name)
		if err != nil {
			return nil, err
		}
		return &v1.Secret{Data: s.Data}, nil
	})
}
