package why

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/feature"
)

type fakeAPI struct {
	feature.API
	client kubernetes.Interface
}

func (a fakeAPI) Client() (kubernetes.Interface, error) { return a.client, nil }

// newExplainer returns an Explainer whose controllers know no waits, and fail with err.
func newExplainer(err error, objects ...runtime.Object) Explainer {
	return Explainer{
		Peer:     &feature.Peer{API: fakeAPI{client: fake.NewClientset(objects...)}},
		Workload: func(_ context.Context, kind, _, _ string) (peer.Why, error) { return peer.Why{Kind: kind}, err },
	}
}

func TestExplain_NamesTheImportHold(t *testing.T) {
	notFound := apierrors.NewNotFound(corev1.Resource("pods"), "web")
	for state, held := range map[string]bool{"held": true, "started": false} {
		namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: "shop", Labels: map[string]string{"tripod.dev/import": state}}}
		_, err := newExplainer(notFound, namespace).explainLocally(t.Context(), peer.WhyQuery{Kind: "pod", Namespace: "shop", Name: "web"})
		if got := fmt.Sprint(err); strings.Contains(got, "controld import start") != held || !strings.HasSuffix(got, notFound.Error()) {
			t.Errorf("pod in a %s namespace: got %q, want the original error at the end, and the command: %t", state, got, held)
		}
		why, err := newExplainer(nil, namespace).explainLocally(t.Context(), peer.WhyQuery{Kind: "ns", Name: "shop"})
		if err != nil || strings.Contains(fmt.Sprint(why.Waits), "controld import start") != held {
			t.Errorf("%s namespace: got %v, %v, want a wait for the command: %t", state, why.Waits, err, held)
		}
	}
}

func TestExplain_NamesTheLastWarningOfAPodWithoutASandbox(t *testing.T) {
	event := func(second int64, eventType, reason, message string) *corev1.Event {
		return &corev1.Event{
			ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: fmt.Sprint("web.", second)},
			Type:       eventType, Reason: reason, Message: message, LastTimestamp: metav1.Unix(second, 0),
		}
	}
	events := []runtime.Object{
		event(9, corev1.EventTypeWarning, "FailedAttachVolume", "not attached"),
		event(10, corev1.EventTypeWarning, "FailedMount", "rbd is\x1b not installed"),
		event(11, corev1.EventTypeWarning, "FailedScheduling", "no node"),
		event(12, corev1.EventTypeNormal, "Scheduled", "assigned"),
	}
	sandboxReady := []corev1.PodCondition{{Type: corev1.PodReadyToStartContainers, Status: corev1.ConditionTrue}}
	for name, c := range map[string]struct {
		node   string
		status corev1.PodStatus
		want   []peer.WhyWait
	}{
		"mounting":    {"a", corev1.PodStatus{Phase: corev1.PodPending}, []peer.WhyWait{{For: "pod web to start: its last warning is FailedMount: rbd is not installed", By: "node a"}}},
		"mounted":     {"a", corev1.PodStatus{Phase: corev1.PodPending, Conditions: sandboxReady}, nil},
		"failed":      {"a", corev1.PodStatus{Phase: corev1.PodFailed}, nil},
		"unscheduled": {"", corev1.PodStatus{Phase: corev1.PodPending}, nil},
	} {
		pod := &corev1.Pod{ObjectMeta: metav1.ObjectMeta{Namespace: "shop", Name: "web"}, Spec: corev1.PodSpec{NodeName: c.node}, Status: c.status}
		got, err := newExplainer(nil, append([]runtime.Object{pod}, events...)...).explainLocally(t.Context(), peer.WhyQuery{Kind: "pod", Namespace: "shop", Name: "web"})
		if err != nil || !slices.Equal(got.Waits, c.want) {
			t.Errorf("%s: got %q, %v, want %q", name, got.Waits, err, c.want)
		}
	}
}
