package remote

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	authorizationv1 "k8s.io/api/authorization/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/apiserver/pkg/endpoints/request"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"
	clienttesting "k8s.io/client-go/testing"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/features/diagnostics/redact"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

func statusCode(err error) int {
	if status, ok := errors.AsType[*hostapi.StatusError](err); ok {
		return status.Code
	}
	return 0
}

func TestNamespacedWhy_RequiresAccessToTheObject(t *testing.T) {
	client := &fake.Clientset{}
	client.AddReactor("create", "subjectaccessreviews", func(action clienttesting.Action) (bool, runtime.Object, error) {
		review := action.(clienttesting.CreateAction).GetObject().(*authorizationv1.SubjectAccessReview)
		granted := authorizationv1.ResourceAttributes{Verb: "get", Version: "v1", Resource: "pods", Namespace: "shop", Name: "web"}
		review.Status.Allowed = *review.Spec.ResourceAttributes == granted && !slices.Contains(review.Spec.Groups, "guests")
		return true, review, nil
	})
	server := Server{Client: func() (kubernetes.Interface, error) { return client, nil }}
	for _, c := range []struct {
		user, group, kind, namespace, name string
		refusal                            int
	}{
		{"ann", "staff", "Po", "shop", "web", 0},
		{"bob", "guests", "pod", "shop", "web", 403},
		{"ann", "staff", "pod", "bank", "web", 403},
		{"ann", "staff", "pod", "shop", "db", 403},
		{"ann", "staff", "svc", "shop", "web", 403},
		{"ann", "staff", "node", "shop", "web", 403},
		{"ann", "staff", "namespace", "shop", "web", 403},
		{"ann", "staff", "pod", "", "web", 400},
		{"ann", "staff", "pod", "shop", "bank/web", 400},
		{"ann", "staff", "", "", "", 400},
		{"system:node:a", user.NodesGroup, "pod", "shop", "web", 403},
		{user.Anonymous, user.AllUnauthenticated, "pod", "shop", "web", 403},
	} {
		called := false
		serve := server.requireObjectAccess(func(context.Context, peer.WhyQuery) (peer.Why, error) {
			called = true
			return peer.Why{}, nil
		})
		ctx := request.WithUser(t.Context(), &user.DefaultInfo{Name: c.user, Groups: []string{c.group}})
		_, err := serve(ctx, peer.WhyQuery{Kind: c.kind, Namespace: c.namespace, Name: c.name})
		if statusCode(err) != c.refusal || called != (c.refusal == 0) {
			t.Errorf("got %v, object looked up: %t; want %+v", err, called, c)
		}
	}
}

func TestFilter_KeepsKnownMessages(t *testing.T) {
	for _, want := range []string{
		"also on 2 of 3: Insufficient example.com/gpu",
		"3 of 3: node(s) didn't match Pod's node affinity/selector",
		"claim data waits for node a, which is not ready and has its data",
		"pod web to start: container app: ImagePullBackOff",
		`pod web to start: container app: CreateContainerConfigError: secret "db" not found`,
		`pod web to start: its last warning is FailedMount: volume "keys": secret "db" not found`,
		`a step that failed and is being retried: create claim shop/data-2: persistentvolumeclaims "data-2" is forbidden: ` +
			"exceeded quota: q, requested: requests.storage=64Mi, used: requests.storage=128Mi, limited: requests.storage=150Mi",
	} {
		if got := filterMessage(want); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFilter_OmitsTheFreeResourcesOfNodes(t *testing.T) {
	const want = "smallest fix: needs more cpu and more memory on any of 3 nodes"
	if got := filterMessage("smallest fix: needs 500m more cpu and 1Gi more memory on any of 3 nodes"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFilter_OmitsOtherNamespaces(t *testing.T) {
	for _, text := range []string{
		"an address: 192.0.2.1 belongs to Service bank/web",
		"claim data waits for volume pv1, which is bound to bank/data",
		"pod web to be scheduled: the budget bank/db allows no eviction",
		"pod web to start: its last warning is FailedMount: the volume is in use by bank/db",
		"1 of 3: node(s) run bank/db",
		`a step that failed and is being retried: create pod: failed calling webhook "check.bank.svc"`,
		"smallest fix: needs a toleration of tenant=bank:NoSchedule on 1 node",
		`persistentvolumeclaim "bank" is unreadable`,
	} {
		for _, failure := range []error{nil, errors.New(text)} {
			server := Server{Why: func(context.Context, peer.WhyQuery) (peer.Why, error) {
				return peer.Why{By: text, Explanation: []string{text}, Waits: []peer.WhyWait{{For: text, By: text}}}, failure
			}}
			got, err := server.filteredWhy(t.Context(), peer.WhyQuery{Kind: "pod", Namespace: "shop", Name: "web"})
			if strings.Contains(fmt.Sprint(got, err), "bank") || (len(got.Waits) == 1) != (failure == nil) {
				t.Errorf("%s: got %v, %v, want a wait or an error that omits the namespace bank", text, got, err)
			}
		}
	}
}

func TestLimit_RefusesCallsOnlyWhileBusy(t *testing.T) {
	var serve func(context.Context, bool) (hostapi.None, error)
	serve = limit(1, func(ctx context.Context, nested bool) (hostapi.None, error) {
		if nested {
			return serve(ctx, false)
		}
		return hostapi.None{}, nil
	})
	if _, err := serve(t.Context(), true); statusCode(err) != http.StatusTooManyRequests {
		t.Errorf("during a call: got %v, want status 429", err)
	}
	if _, err := serve(t.Context(), false); err != nil {
		t.Errorf("after a call: got %v, want success", err)
	}
}

func TestLimitPerNamespace_AdmitsOtherNamespaces(t *testing.T) {
	var serve whyFunc
	serve = limitPerNamespace(func(ctx context.Context, q peer.WhyQuery) (peer.Why, error) {
		if q.Name == "first" {
			for namespace, want := range map[string]int{"shop": http.StatusTooManyRequests, "bank": 0} {
				if _, err := serve(ctx, peer.WhyQuery{Namespace: namespace}); statusCode(err) != want {
					t.Errorf("%s during a call for shop: got %v, want status %d", namespace, err, want)
				}
			}
		}
		return peer.Why{}, nil
	})
	for _, name := range []string{"first", "second"} {
		if _, err := serve(t.Context(), peer.WhyQuery{Namespace: "shop", Name: name}); err != nil {
			t.Errorf("%s call: got %v, want success", name, err)
		}
	}
}

func TestStatus_OmitsApplicationErrors(t *testing.T) {
	const message = "application shop is Failing (invalid value (hunter2)): see `controld applications`"
	const want = "application shop is Failing: see `controld applications`"
	server := Server{Status: func(context.Context) peer.Status {
		return peer.Status{Health: health.FromMessages(health.ApplicationFailing, "", message), Supply: &peer.SupplyStatus{Worries: []string{message}}}
	}, Redactor: func(context.Context) (*redact.Redactor, error) { return redact.New(), nil }}
	got, err := server.status(t.Context(), hostapi.None{})
	if err != nil || got.Health[0].Message != want || got.Supply.Worries[0] != want {
		t.Errorf("got %v, %v, %v, want %q in both", got.Health, got.Supply, err, want)
	}
}
