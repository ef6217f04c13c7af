package restore

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/api/sitedns"
)

// report adds objects to the old cluster, and returns the text of the plan.
func (r *importRig) report(t *testing.T, sources ...string) string {
	t.Helper()
	for _, source := range sources {
		must(t, r.old.ensure(t.Context(), parseAsWritten(t, source)))
	}
	plan, err := r.target.PlanImport(t.Context(), r.old, r.options)
	must(t, err)
	var text strings.Builder
	must(t, plan.Print(&text))
	return text.String()
}

func TestPlanImport_GuessesAboutAddOns(t *testing.T) {
	deployment := func(labels, containers string) string {
		return `{apiVersion: apps/v1, kind: Deployment, metadata: {name: a, namespace: shop, labels: {` + labels + `}},
			spec: {template: {spec: {containers: [` + containers + `]}}}}`
	}
	for _, c := range []struct {
		name, source, want string
		include            []string
	}{
		{name: "image", source: deployment("", "{image: shop/blue-flannel}"), want: "skip deployment.apps/a warning: its image"},
		{name: "image and --include", source: deployment("", "{image: shop/blue-flannel}"), include: []string{"deployment/a"}, want: "hold deployment.apps/a"},
		{name: "sidecar", source: deployment("", "{image: web}, {image: kube-vip/kube-vip}"), want: "hold deployment.apps/a hold"},
		{name: "an application's CoreDNS", source: deployment("", "{image: coredns/coredns}"), want: "hold deployment.apps/a hold"},
		{name: "label", source: deployment("app.kubernetes.io/name: metallb", "{image: lb}"), want: "hold deployment.apps/a warning: its label"},
	} {
		r := newImportRig(t)
		r.options.Namespaces, r.options.Include = []string{"shop"}, c.include
		words := func(text string) string { return strings.Join(strings.Fields(text), " ") }
		if got := r.report(t, c.source); !strings.Contains(words(got), words(c.want)) {
			t.Errorf("%s: got %s, want %q in it", c.name, got, c.want)
		}
	}
}

func TestPlanImport_CountsGeneratedObjectsInOneLine(t *testing.T) {
	var pods []string
	for i := range 1000 {
		pods = append(pods, fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: db-%d, namespace: shop,
			ownerReferences: [{apiVersion: apps/v1, kind: StatefulSet, name: db, controller: true}]}}`, i))
	}
	without, got := newImportRig(t).report(t), newImportRig(t).report(t, pods...)
	if strings.Count(got, "\n") != strings.Count(without, "\n")+1 || !strings.Contains(got, "1000 Pod") {
		t.Errorf("got %s, want one more line, with the number of pods", got)
	}
}

func TestImportPlan_UnreadableTripodDNSIsAWarning(t *testing.T) {
	plan := newImportPlan()
	plan.DNS.addTripodSettings(sitedns.Settings{}, errors.New("not found"))
	if plan.Warnings() != 1 || !strings.Contains(plan.DNS.Unsupported[0], "`controld dns`") {
		t.Errorf("got %d warnings and %q, want one that names the command", plan.Warnings(), plan.DNS)
	}
}

// slowClient takes the interval of the progress lines to begin each request.
type slowClient struct{ dynamic.Interface }

func (c slowClient) Resource(resource schema.GroupVersionResource) dynamic.NamespaceableResourceInterface {
	<-time.After(progressInterval)
	return c.Interface.Resource(resource)
}

func TestImport_ShowsProgressWhileItWritesRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newImportRig(t)
		var lines []string
		r.target.ShowProgress = func(line string) { lines = append(lines, line) }
		r.target.Client = slowClient{r.api}
		must(t, r.runImport(t))
		if !strings.Contains(fmt.Sprint(lines), "recording the objects of namespace shop") {
			t.Errorf("got the progress %q, want a line about the records", lines)
		}
	})
}

func TestWarnOfResidents_OnlyIfThePolicySelectsOne(t *testing.T) {
	namespace := func(metadata string) *object {
		return parseObject(t, "{apiVersion: v1, kind: Namespace, metadata: {"+metadata+"}}")
	}
	policy := parseObject(t, `{apiVersion: policy.networking.k8s.io/v1alpha2, kind: ClusterNetworkPolicy, metadata: {name: deny},
		spec: {subject: {namespaces: {matchExpressions: [{key: open, operator: DoesNotExist}]}}}}`)
	for _, c := range []struct {
		metadata    string
		wantWarning bool
	}{
		{metadata: "name: billing", wantWarning: true},
		{metadata: "name: billing, labels: {open: a}"},
		{metadata: "name: billing, labels: {" + importStateLabel + ": started}"},
		{metadata: "name: kube-system"},
		{metadata: "name: shop"},
	} {
		r := newImportRig(t)
		must(t, r.target.ensure(t.Context(), namespace(c.metadata)))
		old, _, err := r.old.readForImport(t.Context(), r.target, r.options)
		must(t, err)
		p, step := newImportPlanner(r.target, old, r.options), &Step{Ref: refOf(policy), Action: Create, saved: policy}
		must(t, p.readOwnObjects(t.Context()))
		p.convert(step)
		if got := strings.Contains(step.Warning, "not imported"); got != c.wantWarning {
			t.Errorf("%s: got the warning %q, want one: %t", c.metadata, step.Warning, c.wantWarning)
		}
	}
}

func TestPlanImport_ReservedNameDoesNotHideTheBindingOfAnotherAccount(t *testing.T) {
	const account = "{apiVersion: v1, kind: ServiceAccount, metadata: {name: audit, namespace: kube-system}}"
	for name, wantWarning := range map[string]bool{"system:controller:audit": false, "system:audit": true} {
		binding := `{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: "` + name + `"},
			subjects: [{kind: ServiceAccount, namespace: kube-system, name: audit}]}`
		got := newImportRig(t).report(t, account, binding)
		if strings.Contains(got, name+"\n"+detailIndent+"warning:") != wantWarning {
			t.Errorf("got %s, want a warning for %s: %t", got, name, wantWarning)
		}
	}
}
