package restore

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apiserver/pkg/authentication/user"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/util/retry"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/internal/host/delay"
)

const (
	// ExemptionName names the match condition by which a webhook skips its own namespace during a restore.
	ExemptionName = "tripod.dev/restore"
	// ExemptionLifetime is how long that condition may stay unchanged. The leader then removes it, because its restore has died.
	ExemptionLifetime = 20 * time.Second
	exemptionRenewal  = ExemptionLifetime / 4
)

// isControllerRequest is a CEL condition. In a cluster that is not hardened, the controllers act as the API server.
const isControllerRequest = `("` + controllerauth.Group + `" in request.userInfo.groups || ` +
	`request.userInfo.username == "` + user.APIServerUser + `")`

// exemptionExpression is false if a node or a cluster administrator writes the namespace's objects, if a controller does
// and the third argument holds, and for its Services' IPAddresses and its PVCs' PersistentVolumes. The comment changes with
// each renewal.
const exemptionExpression = `!(has(request.namespace) && request.namespace == %[1]q && (` +
	isControllerRequest + ` ? %[3]s : "system:nodes" in request.userInfo.groups || ` +
	`authorizer.group("*").resource("*").check("*").allowed())) && !(object != null && (` +
	`request.resource.resource == "ipaddresses" && object.?spec.?parentRef.?namespace.orValue("") == %[1]q || ` +
	`request.resource.resource == "persistentvolumes" && object.?spec.?claimRef.?namespace.orValue("") == %[1]q)) // renewed at %[2]s`

// controllerExemption returns the CEL condition under which a controller's write skips a webhook. Of the objects that
// controllers create for workloads, only those of the webhook's own servers do. selector is that of its Service.
func controllerExemption(selector map[string]any, servers []Ref) string {
	hasLabels := func(metadata string) string {
		terms := []string{"true"}
		for _, key := range slices.Sorted(maps.Keys(selector)) {
			terms = append(terms, fmt.Sprintf(`%s.?labels[?%q].orValue("") == %q`, metadata, key, selector[key]))
		}
		return strings.Join(terms, " && ")
	}
	// The owner of an ephemeral volume's PVC is a pod, which was admitted or exempt.
	isServersClaim := `object.metadata.?ownerReferences.orValue([]).exists(o, o.kind == "Pod")`
	for _, server := range servers {
		if server.Kind == kindStatefulSet {
			isServersClaim += fmt.Sprintf(` || request.name.matches(%q)`, "-"+regexp.QuoteMeta(server.Name)+"-[0-9]+$")
		}
	}
	return fmt.Sprintf(`(request.operation != "CREATE" || request.?subResource.orValue("") != "" || (`+
		`request.resource.resource == "pods" ? %s : request.resource.resource in ["replicasets", "jobs"] ? %s : `+
		`request.resource.resource != "persistentvolumeclaims" || %s))`,
		hasLabels("object.metadata"), hasLabels("object.spec.template.?metadata"), isServersClaim)
}

// A webhookExemption covers the webhooks of one configuration that would keep their own pods from being restored.
type webhookExemption struct {
	step     *Step
	services []string
	// webhooks has the controllerExemption of each webhook, by its name.
	webhooks map[string]string
	// stopRenewal is nil unless the match condition may exist.
	stopRenewal func()
}

func (c *Cluster) listAdmissionObjects(ctx context.Context, kind string) (found []*object, err error) {
	client, err := c.resource(admissionv1.SchemeGroupVersion.WithKind(kind), "")
	if meta.IsNoMatchError(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	err = forEachObject(ctx, client, func(o *object) error {
		found = append(found, o)
		return nil
	})
	if err != nil && !apierrors.IsNotFound(err) {
		return nil, fmt.Errorf("list the objects of kind %s: %w", kind, err)
	}
	return found, nil
}

// planWebhooks finds the webhooks that are served from the namespace, are down, and reject its objects meanwhile.
func (c *Cluster) planWebhooks(ctx context.Context, plan *Plan) error {
	for _, kind := range []string{"MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"} {
		configurations, err := c.listAdmissionObjects(ctx, kind)
		if err != nil {
			return err
		}
		for _, configuration := range configurations {
			if err := c.planExemption(ctx, plan, configuration); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Cluster) planExemption(ctx context.Context, plan *Plan, configuration *object) error {
	exemption := &webhookExemption{step: &Step{Ref: refOf(configuration), Action: Keep, live: configuration}, webhooks: map[string]string{}}
	for _, fields := range items(configuration, "webhooks") {
		webhook := &object{Object: fields}
		if text(webhook, "clientConfig", "service", "namespace") != plan.Namespace {
			continue
		}
		service := text(webhook, "clientConfig", "service", "name")
		servers := plan.planner.workloadsBehind(service)
		if len(servers) == 0 || !plan.planner.isInterceptedBy(webhook) || !slices.ContainsFunc(plan.Steps, (*Step).writes) {
			continue
		}
		isReady, err := c.hasReadyEndpoint(ctx, plan.Namespace, service)
		if err != nil {
			return fmt.Errorf("check the webhook behind Service %s: %w", service, err)
		}
		if isReady {
			continue
		}
		selector := section(plan.planner.result(Ref{kindService, service}), "spec", "selector")
		exemption.webhooks[text(webhook, "name")] = controllerExemption(selector, servers)
		exemption.services = append(exemption.services, service)
		exemption.step.note("its webhook %s is down, and skips the writes of the restore and its own pods until one of them is ready",
			text(webhook, "name"))
		for _, ref := range servers {
			if s := plan.planner.steps[ref]; s != nil && s.phase() == phaseWorkloads {
				s.movedTo = new(phaseWebhooks)
			}
		}
	}
	if exemption.step.Note != "" {
		plan.Steps, plan.exemptions = append(plan.Steps, exemption.step), append(plan.exemptions, exemption)
	}
	return nil
}

func isExemption(condition map[string]any) bool { return condition["name"] == ExemptionName }

// workloadsBehind returns the saved workloads whose pods a Service selects after the restore.
func (p *planner) workloadsBehind(name string) (found []Ref) {
	service := p.result(Ref{kindService, name})
	if service == nil || field(service, "spec", "selector") == nil {
		return nil
	}
	selector := parseSelector(map[string]any{"matchLabels": field(service, "spec", "selector")})
	for _, ref := range p.saved.sortedRefs() {
		if o := p.result(ref); o != nil && selector.Matches(labels.Set(podTemplate(o).GetLabels())) {
			found = append(found, ref)
		}
	}
	return found
}

// isInterceptedBy reports whether built-in objects of the namespace are rejected while a webhook is down.
func (p *planner) isInterceptedBy(webhook *object) bool {
	ref := Ref{kindNamespace, p.saved.namespace}
	selects := func(namespace *object) bool {
		return namespace != nil && anySelectorMatches([]map[string]any{section(webhook, "namespaceSelector")}, namespace)
	}
	hasBuiltinGroup := func(rule map[string]any) bool {
		return slices.ContainsFunc(texts(&object{Object: rule}, "apiGroups"), func(g string) bool { return g == "*" || scheme.Scheme.IsGroupRegistered(g) })
	}
	return text(webhook, "failurePolicy") != string(admissionv1.Ignore) && (selects(p.result(ref)) || selects(p.live.objects[ref])) &&
		slices.ContainsFunc(items(webhook, "rules"), hasBuiltinGroup)
}

func (c *Cluster) hasReadyEndpoint(ctx context.Context, namespace, service string) (bool, error) {
	client := c.Client.Resource(discoveryv1.SchemeGroupVersion.WithResource("endpointslices")).Namespace(namespace)
	list, err := client.List(ctx, metav1.ListOptions{LabelSelector: discoveryv1.LabelServiceName + "=" + service})
	if err != nil {
		return false, err
	}
	isReady := func(endpoint map[string]any) bool {
		return field(&object{Object: endpoint}, "conditions", "ready") != false
	}
	return slices.ContainsFunc(list.Items, func(slice object) bool { return slices.ContainsFunc(items(&slice, "endpoints"), isReady) }), nil
}

// exemptFrom makes exactly the named webhooks, of those in the namespace, skip the requests for that namespace.
func (c *Cluster) exemptFrom(ctx context.Context, namespace string, configuration *object, webhooks map[string]string) error {
	client, err := c.resource(configuration.GroupVersionKind(), "")
	if err != nil {
		return err
	}
	now := time.Now().UTC().Format(time.RFC3339)
	return retry.OnError(metadataBackoff, isTemporary, func() error {
		live, err := client.Get(ctx, configuration.GetName(), metav1.GetOptions{})
		if apierrors.IsNotFound(err) {
			return nil
		}
		if err != nil {
			return err
		}
		for _, fields := range items(live, "webhooks") {
			webhook := &object{Object: fields}
			if text(webhook, "clientConfig", "service", "namespace") != namespace {
				continue
			}
			var conditions []any
			for _, condition := range slices.DeleteFunc(items(webhook, "matchConditions"), isExemption) {
				conditions = append(conditions, condition)
			}
			if forControllers, isExempt := webhooks[text(webhook, "name")]; isExempt {
				expression := fmt.Sprintf(exemptionExpression, namespace, now, forControllers)
				conditions = append(conditions, map[string]any{"name": ExemptionName, "expression": expression})
			}
			fields["matchConditions"] = conditions
		}
		_, err = client.Update(ctx, live, metav1.UpdateOptions{FieldManager: fieldManager + "-webhooks"})
		return err
	})
}

func (c *Cluster) beginExemptions(ctx context.Context, plan *Plan) error {
	for _, e := range plan.exemptions {
		renewalCtx, cancel := context.WithCancel(ctx)
		var renewal sync.WaitGroup
		e.stopRenewal = func() {
			cancel()
			renewal.Wait()
		}
		if err := c.exemptFrom(ctx, plan.Namespace, e.step.live, e.webhooks); err != nil {
			return fmt.Errorf("exempt the namespace from %q: %w", e.step.Ref, err)
		}
		renewal.Go(func() { c.renewExemption(renewalCtx, plan.Namespace, e) })
	}
	return nil
}

func (c *Cluster) renewExemption(ctx context.Context, namespace string, e *webhookExemption) {
	for delay.Sleep(ctx, exemptionRenewal) {
		// The next renewal also adds the condition again if it has expired. The steps report what the webhook blocks meanwhile.
		_ = c.exemptFrom(ctx, namespace, e.step.live, e.webhooks)
	}
}

// awaitWebhooks ends each exemption once its webhooks serve. If they do not, the other workloads are restored without
// them, but their pods wait.
func (c *Cluster) awaitWebhooks(ctx context.Context, plan *Plan) error {
	waitCtx, cancel := context.WithTimeout(ctx, c.RetryFor)
	defer cancel()
	for _, e := range plan.exemptions {
		isDown := func(service string) bool {
			c.showProgress("waiting for a ready pod of Service %s", service)
			return delay.Poll(waitCtx, time.Second, func(context.Context) (bool, error) {
				isReady, err := c.hasReadyEndpoint(ctx, plan.Namespace, service)
				return err == nil && isReady, nil
			}) != nil
		}
		if i := slices.IndexFunc(e.services, isDown); i >= 0 {
			e.step.warn("Service %s has no ready pod yet, so the webhook has not seen the restored workloads, and blocks the pods that it "+
				"checks: if it needs one of them, set its failurePolicy to Ignore until it runs", e.services[i])
			continue
		}
		if err := c.endExemption(ctx, plan, e); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (c *Cluster) endExemption(ctx context.Context, plan *Plan, e *webhookExemption) error {
	if e.stopRenewal == nil {
		return nil
	}
	e.stopRenewal()
	if err := c.exemptFrom(ctx, plan.Namespace, e.step.live, nil); err != nil {
		return fmt.Errorf("end the exemption from %q, which now expires by itself: %w", e.step.Ref, err)
	}
	e.stopRenewal = nil
	return nil
}
