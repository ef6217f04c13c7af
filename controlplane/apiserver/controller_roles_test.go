package apiserver_test

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"

	authenticationv1 "k8s.io/api/authentication/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	flowcontrolv1 "k8s.io/api/flowcontrol/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"
	"k8s.io/component-helpers/auth/rbac/validation"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/controlplane/apiserver"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// declaredCalls lists, as "VERBS GROUP RESOURCE", the requests whose resource the source analysis cannot see: those of
// untyped clients, and the permissions that admission and validation check in addition to the request's own.
var declaredCalls = map[string][]string{
	"autoscaler": {"get,list,watch tripod.dev machines", "update tripod.dev machines/status", "list network.tripod.dev bgppeers"},
	"cloudnode":  {"get,list,watch tripod.dev machines"},
	"clusternetworkpolicy": {
		"get,list,watch,create,update apiextensions.k8s.io customresourcedefinitions",
		"list,watch policy.networking.k8s.io clusternetworkpolicies", "patch policy.networking.k8s.io clusternetworkpolicies/status",
	},
	"clusterroleaggregation": {"escalate rbac.authorization.k8s.io clusterroles"},
	"clustertrustbundle":     {"attest certificates.k8s.io signers"},
	"csr":                    {"approve,sign certificates.k8s.io signers"},
	"diskprovisioner": {
		"get,create core nodes/proxy", "get snapshot.storage.k8s.io volumesnapshots", "get,list,create snapshot.storage.k8s.io volumesnapshotclasses",
		"get,list,watch,create,patch snapshot.storage.k8s.io volumesnapshotcontents", "patch snapshot.storage.k8s.io volumesnapshotcontents/status",
	},
	"disruption":              {"get * any/scale"},
	"garbagecollector":        {"get,list,watch,patch,delete * *"},
	"horizontalpodautoscaler": {"get,update * any/scale", "get custom.metrics.k8s.io *", "list external.metrics.k8s.io *"},
	"loadbalancer": {
		"get,create,update apiextensions.k8s.io customresourcedefinitions", "list,watch network.tripod.dev bgppeers",
		"get,list,watch,create,update network.tripod.dev addresspools", "update network.tripod.dev addresspools/status",
	},
	"machinepower": {
		"get,create,update apiextensions.k8s.io customresourcedefinitions",
		"get,list,watch tripod.dev machines", "update tripod.dev machines/status",
	},
	"namespace":     {"list,delete,deletecollection * *"},
	"resourceclaim": {"update resource.k8s.io resourceclaims/binding"},
	"resourcequota": {"list * *"},
	"scheduler":     {"update,patch resource.k8s.io resourceclaims/binding"},
	"storageversionmigration": {
		"list,patch * *", "get apiextensions.k8s.io customresourcedefinitions", "patch apiextensions.k8s.io customresourcedefinitions/status",
	},
}

func requireNoError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startWithHardenedRoles returns the shared server after adding the roles of a hardened cluster.
func startWithHardenedRoles(t *testing.T) *cluster {
	t.Helper()
	c := start(t)
	requireNoError(t, apiserver.ReconcileHardened(testContext(t), c.admin(t)))
	return c
}

func (c *cluster) asController(user string) *rest.Config {
	config := c.server.LoopbackConfig()
	config.BearerToken = c.server.ControllerToken(user)
	return config
}

// neededCalls combines the calls in the source under dir with the declared ones.
func neededCalls(t *testing.T, graph callGraph, controller, dir string) map[apiCall]string {
	calls := graph.callsFrom(dir)
	if len(calls) == 0 {
		t.Errorf("found no API call in %s, want at least one", dir)
	}
	for _, line := range declaredCalls[controller] {
		fields := strings.Fields(line)
		for verb := range strings.SplitSeq(fields[0], ",") {
			delete(calls, apiCall{verb: verb})
			calls[apiCall{verb, strings.TrimPrefix(fields[1], "core"), fields[2]}] = "declaredCalls"
		}
	}
	for call, function := range calls {
		if call.resource == "" {
			t.Fatalf("%s uses the verb %s with an untyped client: add the request to declaredCalls", function, call.verb)
		}
	}
	return calls
}

// The comparison ignores object names and namespaces, which are run-time values.
func TestControllerRoles_MatchTheCallsInTheSource(t *testing.T) {
	graph, c := loadCallGraph(t), startWithHardenedRoles(t)
	dirs := map[string]string{"scheduler": "scheduling", "clock": "controllers/runtime/elapsed"}
	const library = "runtime" // Its calls count for the controllers that use it.
	for _, f := range graph {
		name := path.Base(f.pkg)
		if path.Base(path.Dir(f.pkg)) == "controllers" && name != library {
			dirs[name] = f.pkg
		}
	}
	for controller := range declaredCalls {
		if dirs[controller] == "" {
			t.Errorf("found no package for the controller %s, want one", controller)
		}
	}
	for controller, dir := range dirs {
		t.Run(controller, func(t *testing.T) {
			user, ok := controllerauth.User(controller)
			if controller == "scheduler" {
				user = controllerauth.SchedulerUser
			} else if !ok {
				t.Fatal("the controller has no user in package controllerauth")
			}
			calls := neededCalls(t, graph, controller, dir)
			for _, resource := range []string{"pods", "pods/status"} {
				if function := calls[apiCall{"update", "", resource}]; function != "" {
					t.Errorf("%s updates %s, want a patch: a pod from a row lacks most fields", function, resource)
				}
			}
			poll.UntilNoError(t, within, "the roles allow every call", func() error { return c.checkAllowed(t, user, calls) })
			for _, role := range controllerauth.Roles() {
				if role.Controller == controller {
					checkNoUnusedRule(t, role, calls)
				}
			}
		})
	}
}

func (c *cluster) checkAllowed(t *testing.T, user string, calls map[apiCall]string) error {
	review := &authorizationv1.SelfSubjectRulesReview{Spec: authorizationv1.SelfSubjectRulesReviewSpec{Namespace: metav1.NamespaceSystem}}
	review, err := client(t, c.asController(user)).AuthorizationV1().SelfSubjectRulesReviews().Create(t.Context(), review, metav1.CreateOptions{})
	if err != nil {
		return err
	}
	var granted []rbacv1.PolicyRule
	for _, r := range review.Status.ResourceRules {
		granted = append(granted, rbacv1.PolicyRule{Verbs: r.Verbs, APIGroups: r.APIGroups, Resources: r.Resources})
	}
	for call, function := range calls {
		needed := rbacv1.PolicyRule{Verbs: []string{call.verb}, APIGroups: []string{call.group}, Resources: []string{call.resource}}
		if ok, _ := validation.Covers(granted, []rbacv1.PolicyRule{needed}); !ok {
			return fmt.Errorf("%s lacks the permission %v, which %s needs", user, call, function)
		}
	}
	return nil
}

func checkNoUnusedRule(t *testing.T, role controllerauth.Role, calls map[apiCall]string) {
	for _, rule := range slices.Concat(role.Cluster, role.KubeSystem) {
		for _, verb := range rule.Verbs {
			if call := (apiCall{verb, rule.APIGroups[0], rule.Resources[0]}); calls[call] == "" {
				t.Errorf("the supplementary role grants %v, but the controller makes no such call", call)
			}
		}
	}
}

func TestControllerToken_IsLimitedByRBACAndExemptFromFlowControl(t *testing.T) {
	c, ctx := startWithHardenedRoles(t), testContext(t)
	if c.server.ControllerTokens() != nil {
		t.Error("got controller tokens from a server that is not hardened, want none")
	}
	const user = "system:serviceaccount:kube-system:root-ca-cert-publisher"
	config := c.asController(user)
	kube := client(t, config)
	self, err := kube.AuthenticationV1().SelfSubjectReviews().Create(ctx, &authenticationv1.SelfSubjectReview{}, metav1.CreateOptions{})
	requireNoError(t, err)
	if got := self.Status.UserInfo; got.Username != user || !slices.Contains(got.Groups, "system:serviceaccounts:kube-system") {
		t.Errorf("got %+v, want the ServiceAccount %s and its groups", got, user)
	}
	exempt, err := c.admin(t).FlowcontrolV1().PriorityLevelConfigurations().Get(ctx, "exempt", metav1.GetOptions{})
	requireNoError(t, err)
	httpClient, err := rest.HTTPClientFor(config)
	requireNoError(t, err)
	poll.UntilNoError(t, within, "the controller lists its own ConfigMaps", func() error {
		response, err := httpClient.Get(config.Host + "/api/v1/configmaps?fieldSelector=metadata.name%3Dkube-root-ca.crt")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if level := response.Header.Get(flowcontrolv1.ResponseHeaderMatchedPriorityLevelConfigurationUID); response.StatusCode != 200 || level != string(exempt.UID) {
			return fmt.Errorf("got %s at priority level %q, want 200 at %q", response.Status, level, exempt.UID)
		}
		return nil
	})
	if _, err := kube.CoreV1().ConfigMaps("").List(ctx, metav1.ListOptions{}); !apierrors.IsForbidden(err) {
		t.Errorf("list all ConfigMaps: got %v, want Forbidden", err)
	}
}
