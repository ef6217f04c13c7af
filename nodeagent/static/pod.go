// Package static parses static pod manifests and builds the mirror pods that represent them in the API.
package static

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"go.yaml.in/yaml/v2"
	v1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	podutil "k8s.io/kubernetes/pkg/api/pod"
	"k8s.io/kubernetes/pkg/apis/core"
	corev1 "k8s.io/kubernetes/pkg/apis/core/v1"
	"k8s.io/kubernetes/pkg/apis/core/validation"
	kjson "sigs.k8s.io/json"
	kyaml "sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/internal/host/inputlimit"
	"github.com/tripod-cluster/tripod/internal/host/yamlfile"
	"github.com/tripod-cluster/tripod/internal/kube/staticpod"
	"github.com/tripod-cluster/tripod/nodeagent/pods"
)

const (
	hashAnnotation = "kubernetes.io/config.hash"
	// FileAnnotation holds the name of a static pod's manifest file.
	FileAnnotation = "tripod.dev/file"
)

// systemPriorities has the values of the built-in PriorityClasses. A node cannot look up other classes.
var systemPriorities = map[string]int32{"system-cluster-critical": 2_000_000_000, "system-node-critical": 2_000_001_000}

// Parse reads the pods of a YAML or JSON manifest for a node, with the API server's defaulting and validation.
func Parse(text []byte, file, node string) ([]*v1.Pod, error) {
	if err := inputlimit.File.CheckYAML(text); err != nil {
		return nil, err
	}
	var out []*v1.Pod
	documents := yaml.NewDecoder(bytes.NewReader(text))
	documents.SetStrict(true) // Reject duplicate keys.
	for {
		var document any
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			return out, nil
		case err != nil:
			return nil, yamlfile.WithWhitespaceHint(err, text)
		case document == nil:
			continue
		}
		pod, err := decode(document)
		if err == nil {
			err = applyStaticPodDefaults(pod, file, node)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, pod)
	}
}

func decode(document any) (*v1.Pod, error) {
	text, err := yaml.Marshal(document)
	if err == nil {
		text, err = kyaml.YAMLToJSON(text)
	}
	if err != nil {
		return nil, err
	}
	var kind metav1.TypeMeta
	if json.Unmarshal(text, &kind) != nil || kind.Kind != "Pod" || kind.APIVersion != "v1" {
		return nil, errors.New("not a pod manifest: it must have apiVersion v1 and kind Pod")
	}
	pod := &v1.Pod{}
	unknown, err := kjson.UnmarshalStrict(text, pod)
	return pod, errors.Join(append(unknown, err)...)
}

// applyStaticPodDefaults turns a decoded manifest into the pod to run: it sets the name, UID and defaults, and validates the result.
func applyStaticPodDefaults(pod *v1.Pod, file, node string) error {
	if pod.Name == "" {
		return errors.New("a pod has no metadata.name")
	}
	// A manifest exported from the API has further metadata, which describes the original pod.
	pod.ObjectMeta = metav1.ObjectMeta{Name: pod.Name + "-" + node, Namespace: cmp.Or(pod.Namespace, metav1.NamespaceDefault), Labels: pod.Labels, Annotations: pod.Annotations}
	pod.Spec.NodeName, pod.Status = node, v1.PodStatus{}
	delete(pod.Annotations, v1.MirrorPodAnnotationKey)
	content, err := json.Marshal(pod) // Hash before defaulting, so that new defaults in an upgrade do not change the UID.
	if err != nil {
		return err
	}
	pod.UID = types.UID(staticpod.UID(pod.Namespace, pod.Name, content))
	for key, value := range map[string]string{pods.SourceAnnotation: "file", hashAnnotation: string(pod.UID), FileAnnotation: file} {
		metav1.SetMetaDataAnnotation(&pod.ObjectMeta, key, value)
	}
	// Tolerate all NoExecute taints, because a static pod cannot be rescheduled.
	pod.Spec.Tolerations = append(pod.Spec.Tolerations, v1.Toleration{Operator: v1.TolerationOpExists, Effect: v1.TaintEffectNoExecute})
	if priority, ok := systemPriorities[pod.Spec.PriorityClassName]; ok {
		pod.Spec.Priority = &priority
	}
	applyAppArmorAnnotations(pod)
	corev1.SetObjectDefaults_Pod(pod)
	pod.Status.Phase = v1.PodPending
	if err := validate(pod); err != nil {
		return fmt.Errorf("pod %s: %w", pod.Name, err)
	}
	return nil
}

// applyAppArmorAnnotations copies the older annotations to the containers' appArmorProfile fields, as the API server
// does for its pods. An invalid value is left for validate to report.
func applyAppArmorAnnotations(pod *v1.Pod) {
	for _, list := range [][]v1.Container{pod.Spec.InitContainers, pod.Spec.Containers} {
		for i := range list {
			c := &list[i]
			profile := podutil.ApparmorFieldForAnnotation(pod.Annotations[core.DeprecatedAppArmorAnnotationKeyPrefix+c.Name])
			if profile == nil {
				continue
			}
			c.SecurityContext = cmp.Or(c.SecurityContext, &v1.SecurityContext{})
			if c.SecurityContext.AppArmorProfile == nil {
				c.SecurityContext.AppArmorProfile = &v1.AppArmorProfile{Type: v1.AppArmorProfileType(profile.Type), LocalhostProfile: profile.LocalhostProfile}
			}
		}
	}
}

func validate(pod *v1.Pod) error {
	var p core.Pod
	if err := corev1.Convert_v1_Pod_To_core_Pod(pod.DeepCopy(), &p, nil); err != nil {
		return err
	}
	if errs := validation.ValidatePodCreate(&p, podutil.GetValidationOptionsFromPodSpecAndMeta(&p.Spec, nil, &p.ObjectMeta, nil)); len(errs) > 0 {
		return errs.ToAggregate()
	}
	hasReference, resource, err := podutil.HasAPIObjectReference(&p)
	if hasReference {
		return fmt.Errorf("a static pod runs without the API server and cannot reference %s: use a hostPath volume instead", resource)
	}
	return err
}

// Mirror returns the mirror pod of a static pod. It is owned by node, and so is deleted with the Node.
func Mirror(pod *v1.Pod, node *v1.Node) *v1.Pod {
	m := pod.DeepCopy()
	m.UID, m.Status = "", v1.PodStatus{}
	m.Spec.Priority = nil // The Priority admission plugin sets it.
	m.Annotations[v1.MirrorPodAnnotationKey] = string(pod.UID)
	m.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "Node", Name: node.Name, UID: node.UID, Controller: new(true)}}
	return m
}

// Mirrored returns the UID of the static pod that a mirror pod represents. It returns false for any other pod.
func Mirrored(pod *v1.Pod) (types.UID, bool) {
	uid, ok := pod.Annotations[v1.MirrorPodAnnotationKey]
	return types.UID(uid), ok
}
