package applications

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/discovery"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/restmapper"
)

// manager owns the fields that are applied.
const manager = "tripod-applications"

// Applier is the leader's: it has the cluster follow the records.
type Applier struct {
	Kube    kubernetes.Interface
	Dynamic dynamic.Interface
	// Changed has a value when a record may have.
	Changed <-chan struct{}
	Log     *slog.Logger
}

// Run applies each change once, as an operator would, and tries again what fails, until ctx ends. It does not undo what
// others change afterwards: an autoscaler, or somebody who mends something at night.
func (a Applier) Run(ctx context.Context) {
	tries := map[string]*try{}
	for {
		var again <-chan time.Time
		if err := a.pass(ctx, tries); err != nil {
			if ctx.Err() == nil {
				a.Log.Warn("applications are not followed now", "err", err)
			}
			again = time.After(2 * time.Second)
		} else if len(tries) > 0 {
			again = time.After(time.Until(slices.MinFunc(slices.Collect(maps.Values(tries)), func(x, y *try) int { return x.next.Compare(y.next) }).next))
		}
		select {
		case <-ctx.Done():
			return
		case <-a.Changed:
		case <-again:
		}
	}
}

// try is how far this leader has come with one Stamp of an application.
type try struct {
	stamp   string
	applied map[*unstructured.Unstructured]bool
	objects []*unstructured.Unstructured
	next    time.Time
	pause   time.Duration
}

func objectsOf(r *Record) ([]*unstructured.Unstructured, error) {
	text, err := r.Manifests()
	if err != nil {
		return nil, err
	}
	return Parse(text)
}

func (a Applier) pass(ctx context.Context, tries map[string]*try) error {
	all, err := List(ctx, a.Kube.CoreV1())
	if err != nil {
		return err
	}
	done := func(r *Record) bool { return r == nil || r.Stamp != "" && r.Stamp == r.Applied }
	maps.DeleteFunc(tries, func(name string, t *try) bool { return done(all[name]) || all[name].Stamp != t.stamp })
	due := slices.DeleteFunc(slices.Sorted(maps.Keys(all)), func(name string) bool {
		return done(all[name]) || tries[name] != nil && time.Now().Before(tries[name].next)
	})
	if len(due) == 0 {
		return nil
	}
	known := memory.NewMemCacheClient(a.Kube.Discovery())
	groups, err := restmapper.GetAPIGroupResources(known)
	if err != nil {
		return fmt.Errorf("ask the API for its kinds: %w", err)
	}
	p := pass{Applier: a, kinds: restmapper.NewDiscoveryRESTMapper(groups), wanted: map[Ref]heir{}}
	if _, _, err := known.ServerGroupsAndResources(); err != nil {
		failed, _ := discovery.GroupDiscoveryFailedErrorGroups(err)
		for gv := range failed {
			p.silent = append(p.silent, gv.Group)
		}
	}
	unread := map[string]error{}
	for name, r := range all {
		objects, err := objectsOf(r)
		for _, o := range objects {
			p.wanted[p.plain(refOf(o))] = heir{name, o}
		}
		if unread[name] = err; tries[name] == nil && !done(r) {
			tries[name] = &try{stamp: r.Stamp, objects: objects, applied: map[*unstructured.Unstructured]bool{}, pause: time.Second}
		}
	}
	for _, name := range due {
		r, t, failed := all[name], tries[name], unread[name]
		if failed == nil {
			failed = p.follow(ctx, r, t)
		}
		if r.Problem = ""; failed != nil {
			if r.Problem = fmt.Sprintf("%.2000s", failed); t.pause > 10*time.Second {
				a.Log.Warn("an application is not as its manifests say, and is tried again", "application", name, "err", failed)
			}
		}
		t.next, t.pause = time.Now().Add(t.pause), min(2*t.pause, 30*time.Second)
		err = errors.Join(err, r.save(ctx, a.Kube.CoreV1()))
	}
	return err
}

// pass is one look at all applications.
type pass struct {
	Applier
	kinds  meta.RESTMapper
	silent []string     // groups that have not told their kinds
	wanted map[Ref]heir // by any application
}

// heir is an application with its own form of an object.
type heir struct {
	application string
	object      *unstructured.Unstructured
}

// plain is a Ref with the namespace that its object has in the API.
func (p pass) plain(r Ref) Ref {
	if m, err := p.kinds.RESTMapping(schema.GroupKind{Group: r.Group, Kind: r.Kind}); err == nil && m.Scope.Name() == meta.RESTScopeNameRoot {
		r.Namespace = ""
	} else {
		r.Namespace = cmp.Or(r.Namespace, metav1.NamespaceDefault)
	}
	return r
}

func (p pass) client(r Ref, versions ...string) (dynamic.ResourceInterface, error) {
	m, err := p.kinds.RESTMapping(schema.GroupKind{Group: r.Group, Kind: r.Kind}, versions...)
	if err != nil {
		return nil, err
	}
	return p.Dynamic.Resource(m.Resource).Namespace(p.plain(r).Namespace), nil
}

// rank orders objects: what others stand on, what they name, the rest, and last what would judge them.
func rank(kind string) int {
	return map[string]int{"Namespace": -2, "CustomResourceDefinition": -2, "PriorityClass": -1, "StorageClass": -1, "ServiceAccount": -1, "Secret": -1, "ConfigMap": -1,
		"ClusterRole": -1, "ClusterRoleBinding": -1, "Role": -1, "RoleBinding": -1, "Service": -1, "NetworkPolicy": -1, "LimitRange": -1, "ResourceQuota": -1,
		"APIService": 1, "ValidatingWebhookConfiguration": 1, "MutatingWebhookConfiguration": 1}[kind]
}

// follow applies an application's objects, and then prunes the others that it had.
func (p pass) follow(ctx context.Context, r *Record, t *try) error {
	objects := t.objects
	slices.SortStableFunc(objects, func(a, b *unstructured.Unstructured) int { return cmp.Compare(rank(a.GetKind()), rank(b.GetKind())) })
	var now []Ref
	for _, o := range objects {
		if now = append(now, refOf(o)); !slices.Contains(r.Objects, refOf(o)) {
			r.Objects = append(r.Objects, refOf(o))
		}
	}
	if r.Stamp != "" { // noted before they are made, so that the next leader prunes them too
		if err := r.save(ctx, p.Kube.CoreV1()); err != nil {
			return err
		}
	}
	var errs []error
	for _, o := range objects {
		if t.applied[o] {
			continue
		}
		err := p.apply(ctx, r.Name, o)
		if t.applied[o] = err == nil; err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", refOf(o), err))
		}
	}
	if len(errs) > 0 { // what is old may be all that works
		return errors.Join(errs...)
	}
	for _, old := range slices.Backward(r.Objects) {
		if slices.ContainsFunc(now, func(n Ref) bool { return n.Name == old.Name && p.plain(n) == p.plain(old) }) {
			continue
		}
		if err := p.prune(ctx, r.Name, p.wanted[p.plain(old)], old); err != nil {
			errs = append(errs, fmt.Errorf("prune %s: %w", old, err))
		}
	}
	if len(errs) == 0 {
		r.Objects, r.Applied = now, r.Stamp
		p.Log.Info("an application is as its manifests say", "application", r.Name, "objects", len(now))
	}
	return errors.Join(errs...)
}

func (p pass) apply(ctx context.Context, application string, o *unstructured.Unstructured) error {
	c, err := p.client(refOf(o), o.GroupVersionKind().Version)
	if err != nil {
		return err
	}
	o = o.DeepCopy()
	o.SetNamespace(p.plain(refOf(o)).Namespace)
	for _, field := range []string{"resourceVersion", "uid", "managedFields", "creationTimestamp"} { // of what kubectl get wrote
		unstructured.RemoveNestedField(o.Object, "metadata", field)
	}
	if annotations, _, _ := unstructured.NestedFieldNoCopy(o.Object, "metadata", "annotations"); annotations == nil {
		o.SetAnnotations(map[string]string{})
	}
	if err := unstructured.SetNestedField(o.Object, application, "metadata", "annotations", Annotation); err != nil {
		return err
	}
	options := metav1.ApplyOptions{FieldManager: manager, Force: true}
	if _, err = c.Apply(ctx, o.GetName(), o, options); o.GetKind() != "Job" || !immutable(err) {
		return err
	}
	// A Job cannot be changed, and that of a new version is to run.
	if err := p.prune(ctx, application, heir{}, refOf(o)); err != nil {
		return err
	}
	_, err = c.Apply(ctx, o.GetName(), o, options)
	return err
}

func immutable(err error) bool {
	var status apierrors.APIStatus
	return apierrors.IsInvalid(err) && errors.As(err, &status) && status.Status().Details != nil &&
		slices.ContainsFunc(status.Status().Details.Causes, func(c metav1.StatusCause) bool { return c.Field == "spec.template" })
}

// holdsData are the kinds whose end takes with it what no manifest has.
var holdsData = []string{"Namespace", "PersistentVolumeClaim", "PersistentVolume", "CustomResourceDefinition"}

// prune deletes an object if it is the application's, or leaves it to an heir that has it too.
func (p pass) prune(ctx context.Context, application string, next heir, r Ref) error {
	c, err := p.client(r)
	if meta.IsNoMatchError(err) && !slices.Contains(p.silent, r.Group) { // its definition has gone, and it with that
		return nil
	}
	if err != nil {
		return err
	}
	o, err := c.Get(ctx, r.Name, metav1.GetOptions{})
	switch {
	case err != nil:
	case o.GetAnnotations()[Annotation] != application:
	case next.object != nil:
		err = p.apply(ctx, next.application, next.object)
	case slices.Contains(holdsData, r.Kind) || o.GetAnnotations()["helm.sh/resource-policy"] == "keep":
		p.Log.Info("left in the cluster, since it may hold data: delete it when nobody needs that", "application", application, "object", r.String())
	default:
		err = c.Delete(ctx, r.Name, metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(string(o.GetUID())), PropagationPolicy: new(metav1.DeletePropagationBackground)})
	}
	if apierrors.IsNotFound(err) {
		return nil
	}
	return err
}
