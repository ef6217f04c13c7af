package clusternetworkpolicy

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	apiruntime "k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/record"
	"sigs.k8s.io/network-policy-api/apis/v1alpha2"

	"github.com/tripod-cluster/tripod/controllers/runtime"
	"github.com/tripod-cluster/tripod/dataplane/netpolicy/kube"
)

const (
	// crdQueueKey is the queue key that reconciles the CRD. It is not a valid policy name.
	crdQueueKey = "/definition"
	// crdCheckInterval is how soon a deleted CRD is recreated. Uninstalling an add-on that ships the CRD deletes it.
	crdCheckInterval = 5 * time.Minute
	// conditionType is the condition of a policy that is not enforced as written.
	conditionType   = "network.tripod.dev/Flawed"
	conditionReason = "NotEnforcedAsWritten"
	// maxMessageLength limits the condition's message, in characters.
	maxMessageLength = 1000
)

type controller struct {
	client   dynamic.Interface
	policies *kube.ClusterPolicies
	events   record.EventRecorder
}

// New builds the controller. It reads and writes policies and their CRD through the dynamic client custom.
func New(d runtime.Deps, q runtime.Queue, custom dynamic.Interface) (runtime.Controller, error) {
	c := &controller{client: custom, events: d.Recorder}
	c.policies = kube.NewClusterPolicies(custom, func(u *unstructured.Unstructured) { q.Add(u.GetName()) }, func(string) {})
	return runtime.Controller{
		Workers: 1,
		Background: []func(context.Context) error{func(ctx context.Context) error {
			q.Add(crdQueueKey)
			c.policies.Run(ctx)
			return nil
		}},
		Reconcile: func(ctx context.Context, key string) (time.Duration, error) {
			if key == crdQueueKey {
				return crdCheckInterval, c.ensureCRD(ctx)
			}
			return 0, c.syncCondition(ctx, c.policies.Get(key))
		},
	}, nil
}

// syncCondition sets or removes the condition that lists the parts of a policy that are not enforced as written.
func (c *controller) syncCondition(ctx context.Context, u *unstructured.Unstructured) error {
	if u == nil {
		return nil
	}
	var o struct {
		Status v1alpha2.ClusterNetworkPolicyStatus `json:"status"`
	}
	if err := apiruntime.DefaultUnstructuredConverter.FromUnstructured(u.Object, &o); err != nil {
		return fmt.Errorf("read the status of ClusterNetworkPolicy %s: %w", u.GetName(), err)
	}
	flaws := fmt.Sprintf("%.*s", maxMessageLength, strings.Join(kube.Flaws(u), ". "))
	var changed bool
	if flaws == "" {
		changed = meta.RemoveStatusCondition(&o.Status.Conditions, conditionType)
	} else {
		changed = meta.SetStatusCondition(&o.Status.Conditions, metav1.Condition{Type: conditionType, Status: metav1.ConditionTrue, Reason: conditionReason, Message: flaws, ObservedGeneration: u.GetGeneration()})
	}
	if !changed {
		return nil
	}
	patch, err := json.Marshal(map[string]any{"metadata": map[string]string{"resourceVersion": u.GetResourceVersion()}, "status": o.Status})
	if err != nil {
		return err
	}
	_, err = c.client.Resource(kube.ClusterResource.WithVersion(u.GroupVersionKind().Version)).Patch(ctx, u.GetName(), types.MergePatchType, patch, metav1.PatchOptions{}, "status")
	if err != nil && !apierrors.IsNotFound(err) {
		return fmt.Errorf("write the status of ClusterNetworkPolicy %s: %w", u.GetName(), err)
	}
	if flaws != "" {
		c.events.Event(u, corev1.EventTypeWarning, conditionReason, flaws)
	}
	return nil
}
