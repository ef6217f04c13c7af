package nodegraph

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/client-go/informers"
	"k8s.io/kubernetes/pkg/auth/nodeidentifier"
	"k8s.io/kubernetes/plugin/pkg/auth/authorizer/node"
)

// rig has this package's authorizer and, as the reference, upstream's with a graph of all pods. The informers do not
// run: the rig writes to their stores.
type rig struct {
	t                    *testing.T
	ours                 *loadingAuthorizer
	upstream             authorizer.Authorizer
	smallGraph, allGraph *node.Graph
	beforeDecision       func() // stands for a webhook that comes before the node authorizer
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, smallGraph: node.NewGraph(), allGraph: node.NewGraph(), beforeDecision: func() {}}
	identifier := nodeidentifier.NewDefaultNodeIdentifier()
	ours, err := NewAuthorizer(informers.NewSharedInformerFactory(nil, 0), func(f informers.SharedInformerFactory) (authorizer.Authorizer, error) {
		core := f.Core().V1()
		node.AddGraphEventHandlers(r.smallGraph, core.Nodes(), core.Pods(), core.PersistentVolumes(), f.Storage().V1().VolumeAttachments(), nil, nil)
		a := node.NewAuthorizer(r.smallGraph, identifier, nil)
		return authorizer.AuthorizerFunc(func(ctx context.Context, request authorizer.Attributes) (authorizer.Decision, string, error) {
			r.beforeDecision()
			return a.Authorize(ctx, request)
		}), nil
	})
	r.check(err)
	r.ours, r.upstream = ours.(*loadingAuthorizer), node.NewAuthorizer(r.allGraph, identifier, nil)
	return r
}

func (r *rig) check(err error) {
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) deletePod(pod *corev1.Pod) {
	r.check(r.ours.finder.pods.Delete(pod))
	r.allGraph.DeletePod(pod.Name, pod.Namespace)
}

func (r *rig) putPod(pod *corev1.Pod) {
	r.deletePod(pod)
	if r.check(r.ours.finder.pods.Add(pod)); pod.Spec.NodeName != "" {
		r.allGraph.AddPod(pod)
	}
}

func (r *rig) putVolume(pv *corev1.PersistentVolume) {
	r.check(r.ours.finder.volumes.Add(pv))
	r.smallGraph.AddPV(pv)
	r.allGraph.AddPV(pv)
}

func nodeUser(name string) user.Info {
	return &user.DefaultInfo{Name: "system:node:" + name, Groups: []string{user.NodesGroup}}
}

var (
	names      = []string{"a", "b", "c", "d", "a-b"} // "a-b" is also the PVC of pod a's ephemeral volume b
	namespaces = []string{"x", "y"}
)

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

func randomPod(rng *rand.Rand) *corev1.Pod {
	pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: pick(rng, namespaces...), Name: pick(rng, names...), UID: types.UID(fmt.Sprint(rng.Int()))}}
	spec := &pod.Spec
	spec.NodeName = pick(rng, "1", "1", "2", "")
	addVolume := func(s corev1.VolumeSource) {
		spec.Volumes = append(spec.Volumes, corev1.Volume{Name: "b", VolumeSource: s})
	}
	for range rng.IntN(6) {
		name := pick(rng, names...)
		ref := corev1.LocalObjectReference{Name: name}
		env := []corev1.EnvFromSource{pick(rng,
			corev1.EnvFromSource{SecretRef: &corev1.SecretEnvSource{LocalObjectReference: ref}},
			corev1.EnvFromSource{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: ref}})}
		switch rng.IntN(13) {
		case 0:
			pod.Annotations = map[string]string{corev1.MirrorPodAnnotationKey: ""}
		case 1:
			spec.ServiceAccountName = name
		case 2:
			spec.ImagePullSecrets = append(spec.ImagePullSecrets, ref)
		case 3:
			spec.InitContainers = append(spec.InitContainers, corev1.Container{EnvFrom: env})
		case 4:
			spec.EphemeralContainers = append(spec.EphemeralContainers, corev1.EphemeralContainer{EphemeralContainerCommon: corev1.EphemeralContainerCommon{EnvFrom: env}})
		case 5:
			addVolume(corev1.VolumeSource{ConfigMap: &corev1.ConfigMapVolumeSource{LocalObjectReference: ref}})
		case 6:
			addVolume(corev1.VolumeSource{Ephemeral: &corev1.EphemeralVolumeSource{}})
		case 7:
			spec.ResourceClaims = append(spec.ResourceClaims, corev1.PodResourceClaim{Name: "direct", ResourceClaimName: &name})
		case 8:
			spec.ResourceClaims = append(spec.ResourceClaims, corev1.PodResourceClaim{Name: "generated", ResourceClaimTemplateName: new("a")})
			pod.Status.ResourceClaimStatuses = []corev1.PodResourceClaimStatus{{Name: "generated", ResourceClaimName: &name}}
		case 9:
			pod.Status.ExtendedResourceClaimStatus = &corev1.PodExtendedResourceClaimStatus{ResourceClaimName: name}
		default:
			addVolume(corev1.VolumeSource{PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{ClaimName: name}})
		}
	}
	return pod
}

func randomVolume(rng *rand.Rand) *corev1.PersistentVolume {
	secret := func() *corev1.SecretReference {
		return pick(rng, nil, &corev1.SecretReference{Namespace: pick(rng, namespaces...), Name: pick(rng, names...)})
	}
	claim := &corev1.ObjectReference{Namespace: pick(rng, namespaces...), Name: pick(rng, names...)}
	pv := &corev1.PersistentVolume{ObjectMeta: metav1.ObjectMeta{Name: pick(rng, names...)}}
	pv.Spec.ClaimRef = pick(rng, claim, claim, nil)
	pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{NodePublishSecretRef: secret(), ControllerPublishSecretRef: secret()}
	return pv
}

func TestAuthorize_MatchesUpstreamWithAllPods(t *testing.T) {
	r, rng := newRig(t), rand.New(rand.NewPCG(1, 0))
	resources := [][2]string{
		{"", "pods"}, {"", "secrets"}, {"", "configmaps"}, {"", "serviceaccounts"}, {"", "persistentvolumeclaims"}, {"", "persistentvolumes"},
		{"resource.k8s.io", "resourceclaims"}, {"storage.k8s.io", "volumeattachments"},
	}
	allowed := map[string]int{}
	for step := range 300 {
		r.putPod(randomPod(rng))
		r.putVolume(randomVolume(rng))
		if rng.IntN(3) == 0 {
			r.deletePod(randomPod(rng))
		}
		attachment, attachedTo := pick(rng, names...), pick(rng, "1", "2", "")
		r.smallGraph.AddVolumeAttachment(attachment, attachedTo)
		r.allGraph.AddVolumeAttachment(attachment, attachedTo)
		var wg sync.WaitGroup
		for range 400 {
			resource := pick(rng, resources...)
			request := authorizer.AttributesRecord{
				User: pick[user.Info](rng, nodeUser("1"), nodeUser("1"), nodeUser("2"), nodeUser(""), &user.DefaultInfo{Name: "system:node:1"}),
				Verb: "get", ResourceRequest: true, APIGroup: resource[0], Resource: resource[1], Namespace: pick(rng, "x", "y", ""), Name: pick(rng, names...),
			}
			if rng.IntN(2) == 0 {
				request.Verb, request.Subresource = pick(rng, "list", "watch", "create", "update", "patch", "delete"), pick(rng, "", "status", "token")
			}
			want, wantReason, _ := r.upstream.Authorize(t.Context(), request)
			if want == authorizer.DecisionAllow && request.Verb == "get" {
				allowed[request.Resource]++
			}
			wg.Go(func() {
				if got, reason, err := r.ours.Authorize(t.Context(), request); got != want || reason != wantReason || err != nil {
					t.Errorf("step %d, %s, %+v: got %v, %q, %v; want %v, %q", step, request.User.GetName(), request, got, reason, err, want, wantReason)
				}
			})
		}
		if wg.Wait(); t.Failed() || len(r.ours.loaded) > 0 {
			t.Fatalf("stopping at step %d, with %d pods left in the graph", step, len(r.ours.loaded))
		}
	}
	for _, resource := range resources {
		if n := allowed[resource[1]]; n < 50 {
			t.Errorf("got %d allowed reads of %s, want enough for a comparison", n, resource[1])
		}
	}
}

func TestAuthorize_PodDeletedDuringASlowRequest(t *testing.T) {
	podWithSecret := func(name, secret string) *corev1.Pod {
		return &corev1.Pod{
			ObjectMeta: metav1.ObjectMeta{Namespace: "x", Name: name, UID: types.UID(name + secret)},
			Spec:       corev1.PodSpec{NodeName: "1", ImagePullSecrets: []corev1.LocalObjectReference{{Name: secret}}},
		}
	}
	request := authorizer.AttributesRecord{User: nodeUser("1"), Verb: "get", ResourceRequest: true, Resource: "secrets", Namespace: "x", Name: "s"}
	for successor, want := range map[*corev1.Pod]authorizer.Decision{
		podWithSecret("a", "other"): authorizer.DecisionNoOpinion,
		podWithSecret("b", "other"): authorizer.DecisionNoOpinion,
		podWithSecret("b", "s"):     authorizer.DecisionAllow,
	} {
		r := newRig(t)
		expect := func(which string) {
			if got, _, _ := r.ours.Authorize(t.Context(), request); got != want {
				t.Errorf("the %s request with successor %s: got %v, want %v", which, successor.UID, got, want)
			}
		}
		r.putPod(podWithSecret("a", "s"))
		r.beforeDecision = func() {
			r.beforeDecision = func() {}
			r.deletePod(podWithSecret("a", "s"))
			r.putPod(successor)
			expect("later")
		}
		expect("slow")
	}
}
