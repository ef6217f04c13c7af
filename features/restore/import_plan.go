package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/distribution/reference"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/tripod-cluster/tripod/api/pool"
)

// ImportOptions select what an import copies.
type ImportOptions struct {
	// Namespaces is empty for all namespaces except those of the old distribution.
	Namespaces []string
	// Include and Exclude have patterns as in Options. Included objects bring their dependencies along.
	Include, Exclude []string
	// StorageClasses maps an old class to the class that provides its new volumes.
	StorageClasses map[string]string
	// KeepVolumes names the classes whose PersistentVolumes are copied.
	KeepVolumes []string
	// HasImage reports whether the supply has a normalized image reference.
	HasImage func(string) bool
}

func (o ImportOptions) selects(namespace string) bool {
	return slices.Contains(o.Namespaces, namespace) || len(o.Namespaces) == 0 && namespace != "" && !isSystemNamespace(namespace)
}

// importPlanner builds an ImportPlan. It only reads from the target.
type importPlanner struct {
	ImportOptions
	target *Cluster
	old    oldCluster
	plan   *ImportPlan
	// own has this cluster's counterparts of the old objects that are cluster-scoped or in a system namespace.
	own        map[objectKey]*object
	components *builtInObjects
	shared     []*object
	// planned has the step of each object that has one. started has the objects of the namespaces that have been started.
	planned map[objectKey]*Step
	started map[objectKey]bool

	// residents are this cluster's application namespaces that no import has created or copies.
	residents               []*object
	defaultPriority         string
	classes                 map[string]*object
	nodes                   map[string]bool
	serviceRanges           []netip.Prefix
	podRanges, oldPodRanges []netip.Prefix
	poolRanges              []pool.Range
	// renamedPools has the new names of an old Tripod cluster's AddressPools.
	renamedPools map[objectKey]string
}

func newImportPlanner(target *Cluster, old oldCluster, options ImportOptions) *importPlanner {
	plan := newImportPlan()
	plan.isPartial = len(options.Namespaces) > 0
	return &importPlanner{
		ImportOptions: options, target: target, old: old, plan: plan, components: old.findBuiltInObjects(), shared: old.sharedObjects(),
		planned: map[objectKey]*Step{}, started: map[objectKey]bool{}, renamedPools: map[objectKey]string{},
	}
}

// idOf identifies an object within a cluster.
func idOf(o *object) string { return o.GetNamespace() + "/" + refOf(o).String() }

// PlanImport reads both clusters, and decides what to copy from source. It changes nothing.
func (c *Cluster) PlanImport(ctx context.Context, source *ImportSource, options ImportOptions) (*ImportPlan, error) {
	old, unread, err := source.readForImport(ctx, c, options)
	if err != nil {
		return nil, err
	}
	p := newImportPlanner(c, old, options)
	p.plan.LeftOut = append(p.plan.LeftOut, unread...)
	for _, prepare := range []func(context.Context) error{p.checkOptions, p.readOwnObjects, p.readStorageClasses, p.readNetworks, p.readNodes} {
		if err := prepare(ctx); err != nil {
			return nil, err
		}
	}
	p.plan.DNS = old.convertDNS(p.components)
	if old.isTripod() {
		p.plan.DNS.addTripodSettings(source.readDNS(ctx))
	}
	for _, namespace := range old.ofKind(kindNamespace) {
		if p.selects(namespace.GetName()) && namespace.GetDeletionTimestamp() == nil && !slices.ContainsFunc(p.Exclude, refOf(namespace).matches) {
			if err := p.planNamespace(ctx, namespace); err != nil {
				return nil, fmt.Errorf("plan the import of namespace %s: %w", namespace.GetName(), err)
			}
		}
	}
	p.warnOfUnmetNeeds()
	p.listLeftOut()
	slices.Sort(p.plan.MissingImages)
	p.plan.MissingImages = slices.Compact(p.plan.MissingImages)
	return p.plan, nil
}

func (p *importPlanner) checkOptions(ctx context.Context) error {
	if system := p.old.get("", kindNamespace, metav1.NamespaceSystem); system != nil {
		own, err := p.target.lookUp(ctx, system)
		if err != nil {
			return err
		}
		if own != nil && own.GetUID() == system.GetUID() {
			return errors.New("the kubeconfig leads to this cluster: pass that of the old cluster")
		}
	}
	for _, name := range p.Namespaces {
		if p.old.get("", kindNamespace, name) == nil {
			return fmt.Errorf("the old cluster has no namespace %q: check the name", name)
		}
		if isSystemNamespace(name) && len(p.Include) == 0 {
			return fmt.Errorf("namespace %s belongs to the old distribution: name your own objects in it with --include", name)
		}
	}
	var refs []Ref
	for _, state := range p.old {
		for _, objects := range state.byKind {
			for _, o := range objects {
				refs = append(refs, refOf(o))
			}
		}
	}
	for _, unread := range p.plan.LeftOut {
		refs = append(refs, unread.Ref)
	}
	for _, crd := range p.old.ofKind(kindCRD) {
		refs = append(refs, Ref{Kind: definedKind(crd)})
	}
	if pattern, found := unmatchedPattern(refs, slices.Concat(p.Include, p.Exclude)); found {
		return fmt.Errorf("%q matches no object in the old cluster: use KIND or KIND/NAME as the dry run prints it", pattern)
	}
	return nil
}

// lookUp returns the cluster's object of the same kind and name, or nil.
func (c *Cluster) lookUp(ctx context.Context, o *object) (live *object, err error) {
	client, err := c.resource(o.GroupVersionKind(), o.GetNamespace())
	if err == nil {
		live, err = client.Get(ctx, o.GetName(), metav1.GetOptions{})
	}
	if meta.IsNoMatchError(err) || apierrors.IsNotFound(err) {
		return nil, nil
	}
	return live, err
}

func (p *importPlanner) planNamespace(ctx context.Context, namespace *object) error {
	name := namespace.GetName()
	plan := &Plan{Namespace: name}
	p.plan.Namespaces = append(p.plan.Namespaces, plan)
	live, err := p.target.lookUp(ctx, namespace)
	if err != nil {
		return err
	}
	if live != nil && live.GetDeletionTimestamp() != nil {
		return errors.New("it is still being deleted in this cluster: wait until it is gone")
	}
	needed := p.newDependencySet(namespace)
	objects := p.selectObjects(needed)
	// The application may have deleted objects since its start, and they must not come back unasked.
	if state := importState(live); state == stateStarting || state == stateStarted && len(p.Include) == 0 {
		for _, o := range objects {
			p.started[keyOf(o)] = true
		}
		plan.Steps = []*Step{{Ref: refOf(namespace), Action: Keep, Note: "it has been started, so nothing is copied again"}}
		p.planned[keyOf(namespace)] = plan.Steps[0]
		return nil
	}
	held, err := p.target.readRecords(ctx, live, recordHeld)
	if err != nil {
		return err
	}
	copied, err := p.target.readRecords(ctx, live, recordCopied)
	if err != nil {
		return err
	}
	seen, selected, exemptedFor := map[string]bool{}, slices.Clone(objects), ""
	for len(objects) > 0 {
		o := objects[0]
		if objects = objects[1:]; seen[idOf(o)] {
			continue
		}
		seen[idOf(o)] = true
		step := &Step{Ref: refOf(o), Action: Create, saved: o.DeepCopy()}
		isShared := needed.seen[o] && p.components.replacement[o] != ""
		if !isShared && p.components.omitIfReplaced(step, o) && step.Warning == "" {
			continue // The report lists the objects of a component together, at its end.
		}
		p.omitIfUnwanted(name, step)
		if step.writes() {
			if earlier := held[idOf(o)]; earlier != nil {
				undoStop(step.saved, earlier)
			}
			// A converted object comes first, and so replaces the original if a Helm release owns that.
			further := p.convert(step)
			if o == namespace {
				exemptedFor = p.exemptImportedNamespace(step.saved, selected)
			}
			objects = slices.Concat(further, needed.follow(further), objects)
			if step.live, err = p.target.lookUp(ctx, step.saved); err != nil {
				return fmt.Errorf("read %s: %w", step.Ref, err)
			}
			step.chooseImportAction(name, held[idOf(o)], copied[idOf(o)])
			if o == namespace {
				step.warnOfExemption(exemptedFor)
			}
		}
		isDependency := o != namespace && o.GetNamespace() != name
		if isDependency && step.Action == Keep && step.Warning == "" && copied[idOf(o)] == nil && isKubernetesDefault(step.live) {
			continue
		}
		plan.Steps = append(plan.Steps, step)
		if home := o.GetNamespace(); home == "" || home == name || step.Action != Skip {
			p.planned[keyOf(o)] = step
		}
	}
	p.plan.annotations[name] = map[string]string{}
	if running := p.findRunning(plan); running != "" || len(p.Include) == 0 { // Some objects do not show that all have stopped.
		p.plan.annotations[name][runningKey] = running
	}
	return p.warnOfObsolete(ctx, plan, held, copied)
}

// selectObjects returns a Namespace, the objects that the options select in it, and their dependencies.
func (p *importPlanner) selectObjects(needed *dependencySet) []*object {
	local := p.old.in(needed.namespace.GetName()).sortedObjects()
	selected := slices.DeleteFunc(slices.Clone(local), func(o *object) bool { return !isIncluded(p.Include, refOf(o)) })
	for _, o := range p.old.in("").sortedObjects() {
		if ref := refOf(o); ref.Kind != kindNamespace && slices.ContainsFunc(p.Include, ref.matches) {
			selected = append(selected, o)
		}
	}
	roots := slices.DeleteFunc(slices.Clone(selected), func(o *object) bool {
		return p.components.replacement[o] != "" && !p.isNamed(o) || slices.ContainsFunc(p.Exclude, refOf(o).matches)
	})
	// A policy alone must not hold a namespace such as default, which gets nothing else.
	needed.takesRules = len(p.Include) == 0 && slices.ContainsFunc(roots, func(o *object) bool { return !isUnconfiguredDefaultAccount(o) })
	return slices.Concat([]*object{needed.namespace}, selected, needed.complete(roots, slices.Concat(p.shared, local)))
}

// isNamed reports whether --include has an object's name, which overrides the guess that it belongs to a component.
func (p *importPlanner) isNamed(o *object) bool {
	return replacementByGroup(o) == "" && slices.ContainsFunc(p.Include, func(pattern string) bool {
		return strings.Contains(pattern, "/") && refOf(o).matches(pattern)
	})
}

// findRunning names a sign that the application still runs in the old cluster, or returns "".
func (p *importPlanner) findRunning(plan *Plan) string {
	for _, s := range plan.Steps {
		o := p.old.find(keyOf(s.saved))
		if s.Action != Hold || o == nil || !isWorkload(o) || hasFinished(o) {
			continue
		}
		isScheduled := s.Kind == kindCronJob && field(o, "spec", "suspend") != true
		if isScheduled || number(o, "spec", "replicas") > 0 || number(o, "status", "currentNumberScheduled") > 0 {
			return s.String()
		}
	}
	for _, pod := range p.old.in(plan.Namespace).ofKind(kindPod) {
		isRunning := text(pod, "status", "phase") == string(corev1.PodRunning) && replacementByImage(pod) == "" && !isStaticPod(pod)
		if isRunning && (len(p.Include) == 0 || p.planned[keyOf(pod)] != nil) {
			return refOf(pod).String()
		}
	}
	return ""
}

func (p *importPlanner) omitIfUnwanted(namespace string, s *Step) {
	kind, home := s.saved.GroupVersionKind(), s.saved.GetNamespace()
	switch {
	case slices.ContainsFunc(p.Exclude, s.matches):
		s.omit(noteExcluded)
	case s.saved.GetDeletionTimestamp() != nil:
		s.omit(noteDeleted)
	case !s.writes(), kind.Group == pool.Group:
	case home != "" && home != namespace && home != metav1.NamespaceSystem:
		if s.omit("it is copied with namespace " + home); !p.isImported(home) {
			s.cancel("a Helm release has it in namespace %s: import that namespace too", home)
		}
	case isKubernetesGroup(kind.Group) && !p.target.serves(kind):
		s.cancel("this version of Kubernetes does not serve it in %s: create its replacement yourself", kind.GroupVersion())
	case strings.HasSuffix(kind.Group, "snapshot.storage.k8s.io") && !strings.HasSuffix(kind.Kind, "Class"):
		s.cancel("volume snapshots are not copied: back up the data that you need from it")
	case s.Kind == kindPod && hasFinished(s.saved):
		s.omit("it has finished, and would run again")
	case runsToCompletion(s.saved), s.Kind == kindJob && isQueued(s.saved):
		s.cancel("it may finish in the old cluster: create it again yourself if it should run")
	case s.Kind == "Endpoints", s.Kind == kindEndpointSlice:
		checkEndpoints(&planner{live: newState(namespace)}, s)
	}
	if home == metav1.NamespaceSystem && home != namespace {
		s.Note = appendClause(s.Note, "it is in kube-system")
	}
}

// convert adapts the step's object to this cluster, and returns the further objects that it needs.
func (p *importPlanner) convert(s *Step) []*object {
	p.checkImages(s.saved)
	p.checkHelmManifest(s)
	p.convertOwners(s.saved)
	p.checkPodRanges(s)
	if isWorkload(s.saved) {
		warnOfComponentLabel(s)
		p.convertHostName(s)
	}
	switch s.Kind {
	case kindNamespace:
		deleteKeys(section(s.saved, "metadata", "labels"), importStateLabel, importBlockLabel)
		deleteKeys(section(s.saved, "metadata", "annotations"), heldCountKey, runningKey)
	case kindCRD, kindAPIService:
		delete(s.saved.Object, "status")
	case kindSecret:
		if isAccountToken(s.saved) {
			s.Note = "it gets a new token, which its users outside the cluster need"
		}
	case kindJob:
		if hasFinished(s.saved) {
			s.Note = appendClause(s.Note, "it has finished, and does not run again")
		} else {
			s.Note = appendClause(s.Note, "it stays suspended after the start, because it may finish in the old cluster")
		}
	case kindDeployment:
		checkPaused(nil, s)
	case kindService:
		return p.convertService(s)
	case kindClaim:
		return p.convertClaim(s)
	case kindAddressPool:
		return p.convertTripodPool(s)
	case kindValidatingBinding, kindMutatingBinding, kindClusterPolicy:
		p.warnOfResidents(s)
		p.exemptSystemNamespaces(s)
	case kindValidatingPolicy, kindMutatingPolicy:
		exemptOwnWrites(s)
	case kindValidatingWebhook, kindMutatingWebhook:
		p.exemptSystemNamespaces(s)
		exemptOwnWrites(s)
	case kindPriorityClass:
		p.convertDefaultPriority(s)
	case kindVolume:
		convertVolume(s)
	case kindStorageClass:
		deleteKeys(section(s.saved, "metadata", "annotations"), "storageclass.kubernetes.io/is-default-class",
			"storageclass.beta.kubernetes.io/is-default-class")
	}
	p.warnOfTemplateAttributes(s)
	return p.classesOfTemplates(s.saved)
}

// convertDefaultPriority leaves this cluster's default PriorityClass in place, because the API allows only one.
func (p *importPlanner) convertDefaultPriority(s *Step) {
	if field(s.saved, "globalDefault") == true && p.defaultPriority != "" && p.defaultPriority != s.Name {
		delete(s.saved.Object, "globalDefault")
		s.warn("it is not the default here, so pods without a PriorityClass get %s", p.defaultPriority)
	}
}

// convertOwners names an owner in its storage version if other versions need a conversion webhook, which starts later.
func (p *importPlanner) convertOwners(o *object) {
	for _, fields := range items(o, "metadata", "ownerReferences") {
		ref := &object{Object: fields}
		kind, name := refOf(ref).Kind, text(ref, "name")
		owner := cmp.Or(p.old.get(o.GetNamespace(), kind, name), p.old.get("", kind, name))
		if owner != nil && slices.ContainsFunc(p.old.in("").ofKind(kindCRD), func(crd *object) bool {
			return definedKind(crd) == kind && text(crd, "spec", "conversion", "strategy") == "Webhook"
		}) {
			ref.SetAPIVersion(owner.GetAPIVersion())
		}
	}
}

// chooseImportAction takes the object's records from an earlier import, which may be nil.
func (s *Step) chooseImportAction(namespace string, held, copied *object) {
	differs := func(path ...string) bool { return s.changes(path...) && !isAccountToken(s.saved) }
	switch {
	case s.live != nil && copied != nil && text(copied, "digest") != digest(s.saved):
		s.planUpdate(namespace)
	case s.live != nil && (!isUnconfiguredDefaultAccount(s.live) || isUnconfiguredDefaultAccount(s.saved)):
		s.omit(noteExists)
		hasMore := !isKubernetesDefault(s.live) && (differs("data") || differs("subjects") || differs("spec", "versions") ||
			differs("rules") && field(s.saved, "aggregationRule") == nil)
		if hasMore || copied == nil && differsFrom(s.saved, s.live) {
			s.warn(warningDiffers)
		}
		for key, value := range s.saved.GetLabels() {
			if s.Kind == kindNamespace && s.live.GetLabels()[key] != value {
				s.warn("it lacks labels that it has in the old cluster: add them with `kubectl label`")
			}
		}
	case held != nil:
		if s.Action = Hold; digest(held) != digest(s.saved) {
			s.Note = appendClause(s.Note, "it is updated from the old cluster")
		}
	case startStageOf(s.saved) != notHeld:
		s.Action = Hold
	}
}

// isUnconfiguredDefaultAccount reports whether an object is the ServiceAccount that a controller creates with a namespace.
func isUnconfiguredDefaultAccount(o *object) bool {
	return refOf(o) == Ref{kindAccount, "default"} && len(o.GetAnnotations())+len(o.GetLabels()) == 0 &&
		field(o, "imagePullSecrets") == nil && field(o, "automountServiceAccountToken") == nil
}

// checkImages lists the images that a workload needs and the supply lacks. For a Namespace it checks the running pods,
// because operators and webhooks add containers.
func (p *importPlanner) checkImages(o *object) {
	if refOf(o).Kind == kindNamespace && len(p.Include) == 0 {
		for _, pod := range p.old.in(o.GetName()).ofKind(kindPod) {
			if replacementByImage(pod) == "" {
				p.checkImages(pod)
			}
		}
	}
	if !isWorkload(o) || hasFinished(o) {
		return
	}
	walkStrings(field(o, "spec"), func(key, value string) {
		if key != "image" && key != "reference" {
			return
		}
		if name, err := reference.ParseDockerRef(value); err == nil && !p.HasImage(name.String()) {
			p.plan.MissingImages = append(p.plan.MissingImages, name.String())
		}
	})
}

func isLoadBalancer(service *object) bool {
	return text(service, "spec", "type") == string(corev1.ServiceTypeLoadBalancer)
}
