package peer_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/yaml"

	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/cmd/controld/daemon"
	"github.com/tripod-cluster/tripod/features/restore"
	restorepeer "github.com/tripod-cluster/tripod/features/restore/peer"
	"github.com/tripod-cluster/tripod/internal/kubelog"
	"github.com/tripod-cluster/tripod/internal/pki"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

type (
	object = unstructured.Unstructured
	ref    = restore.Ref
)

// failer is what testing.T and rapid.T have in common.
type failer interface {
	Helper()
	Fatalf(format string, args ...any)
	Logf(format string, args ...any)
	Context() context.Context
}

func must(t failer, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%v", err)
	}
}

func await(t failer, what string, check func() error) {
	t.Helper()
	if err := poll.Wait(3*time.Minute, check, poll.Every(50*time.Millisecond)); err != nil {
		t.Fatalf("waiting until %s: %v", what, err)
	}
}

// cluster is a dual-stack peer with all its controllers and no node. A process can run only one.
type cluster struct {
	config    *rest.Config
	admin     *peer.Admin
	snapshots string
	stateDir  string
	client    dynamic.Interface
	mapper    meta.RESTMapper
	// kinds has every kind that can be stored in a namespace.
	kinds      []string
	namespaces int
}

var (
	shared     *cluster
	sharedOnce sync.Once
	stopShared = func() {}
)

func TestMain(m *testing.M) {
	code := m.Run()
	stopShared()
	os.Exit(code)
}

func sharedCluster(t *testing.T) *cluster {
	sharedOnce.Do(func() { shared = startCluster(t) })
	if shared == nil {
		t.Fatal("the cluster has not started")
	}
	return shared
}

func startPeer(t *testing.T) peer.Config {
	dir, err := os.MkdirTemp("", "peer") // t.TempDir is too long for socket paths.
	must(t, err)
	cfg := peer.Default()
	cfg.ListenAddress, cfg.StateDir, cfg.SnapshotDirectory, cfg.AuditLog = "127.0.0.1", dir, filepath.Join(dir, "snapshots"), filepath.Join(dir, "audit.log")
	cfg.LoadBalancerAddresses = []string{"198.51.100.0/24", "2001:db8::/120"}
	for _, port := range []*int{&cfg.APIPort, &cfg.EtcdPort, &cfg.PeerPort} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		*port = l.Addr().(*net.TCPAddr).Port
		must(t, l.Close())
	}
	bundle, err := pki.NewBundle(time.Now())
	must(t, err)
	must(t, bundle.Write(pki.Dir(filepath.Join(dir, "pki"))))
	id, err := peer.NewID()
	must(t, err)
	settings := peer.DefaultCluster()
	settings.ServiceCIDR, settings.ClusterCIDR = "10.96.0.0/12,fd00:96::/108", "10.244.0.0/16,fd00:244::/56"
	// The API server requires a non-loopback address. Nothing dials it, because there is no other peer.
	must(t, peer.WriteIdentity(dir, peer.Identity{ID: id, Name: "a", Address: "192.0.2.1", First: true, Phase: peer.PhaseInit, Cluster: settings}))
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	stopShared = func() {
		cancel()
		running.Wait()
		_ = os.RemoveAll(dir) // The tests have ended.
	}
	slog.SetDefault(slog.New(slog.DiscardHandler))
	kubelog.RedirectToDefault() // The test's clients log too, and start at the same time as the peer.
	running.Go(func() {
		if err := daemon.Run(ctx, cfg, daemon.Options{Version: "test", Log: slog.Default(), RuntimeDir: filepath.Join(dir, "run")}); err != nil {
			fmt.Fprintln(os.Stderr, "the peer has failed:", err)
		}
	})
	return cfg
}

// clusterObjects has a custom kind, and a policy that rejects pods with the label risky if the ConfigMap a says so. The
// policy "ban" is configured outside the namespace, by banObjects.
var clusterObjects = []string{
	`{apiVersion: v1, kind: Namespace, metadata: {name: other}}`,
	`{apiVersion: v1, kind: ConfigMap, metadata: {name: ban, namespace: other}, data: {target: none, level: any, resources: none}}`, `
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: widgets.example.com}, spec: {
  group: example.com, scope: Namespaced, names: {kind: Widget, plural: widgets},
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`, `
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: risky}, spec: {
  paramKind: {apiVersion: v1, kind: ConfigMap},
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [pods]}]},
  validations: [{reason: Forbidden, expression: "params.?data.?risky.orValue('') != 'deny' || object.metadata.?labels.?risky.orValue('') != 'r1'"}]}}`, `
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: risky}, spec: {
  policyName: risky, validationActions: [Deny], paramRef: {name: a, parameterNotFoundAction: Allow}}}`, `
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicy, metadata: {name: ban}, spec: {
  paramKind: {apiVersion: v1, kind: ConfigMap},
  matchConstraints: {resourceRules: [{apiGroups: ["*"], apiVersions: ["*"], operations: [CREATE, UPDATE], resources: ["*"], scope: Namespaced}]},
  matchConditions: [{name: admin, expression: "request.userInfo.username == 'admin'"}],
  validations: [{expression: "request.name != 'probe-' + params.data.target"}, {expression: "!(
    request.namespace == params.data.target && request.name == 'a' && request.resource.resource in params.data.resources.split(',') &&
    params.data.level in ['any', namespaceObject.metadata.labels[?'pod-security.kubernetes.io/enforce'].orValue('none')])"}]}}`, `
{apiVersion: admissionregistration.k8s.io/v1, kind: ValidatingAdmissionPolicyBinding, metadata: {name: ban}, spec: {
  policyName: ban, validationActions: [Deny], paramRef: {namespace: other, name: ban, parameterNotFoundAction: Allow}}}`,
}

func startCluster(t *testing.T) *cluster {
	cfg := startPeer(t)
	dir := pki.Dir(filepath.Join(cfg.StateDir, "pki"))
	c := &cluster{snapshots: cfg.SnapshotDirectory, stateDir: cfg.StateDir, admin: peer.NewAdmin(filepath.Join(cfg.StateDir, "run", "admin.sock")), config: &rest.Config{
		Host: fmt.Sprint("https://127.0.0.1:", cfg.APIPort), QPS: -1, WarningHandler: rest.NoWarnings{},
		TLSClientConfig: rest.TLSClientConfig{CAFile: dir.CACert(), ServerName: pki.ServerName},
	}}
	ca, err := dir.Authority()
	must(t, err)
	c.config.CertData, c.config.KeyData, err = ca.Issue(pki.Leaf{CommonName: "admin", Organizations: []string{"system:masters"}, Client: true}, time.Now())
	must(t, err)
	c.client, err = dynamic.NewForConfig(c.config)
	must(t, err)
	await(t, "the peer serves its own custom resources", func() error { return c.discover("AddressPool.network.tripod.dev") })
	for _, source := range clusterObjects {
		o := &object{}
		must(t, yaml.Unmarshal([]byte(source), o))
		must(t, c.create(t, o))
	}
	await(t, "the custom kind is served", func() error { return c.discover("Widget.example.com") })
	// Until then, the leader would exempt the namespace of a test that has a privileged workload.
	await(t, "the default Pod Security level is enforced", func() error { return c.checkRefusesHostPod(t, "other") })
	return c
}

// discover reads the kinds, and fails if the given one is not among them.
func (c *cluster) discover(kind string) error {
	api, err := restore.Connect(c.config)
	if err != nil {
		return err
	}
	c.mapper, c.kinds = api.Mapper, nil
	for _, group := range api.Groups {
		for _, r := range group.VersionedResources[group.Group.PreferredVersion.Version] {
			if r.Namespaced && slices.Contains(r.Verbs, "create") && slices.Contains(r.Verbs, "list") {
				c.kinds = append(c.kinds, schema.GroupKind{Group: group.Group.Name, Kind: r.Kind}.String())
			}
		}
	}
	slices.Sort(c.kinds)
	_, err = c.mapper.RESTMapping(schema.ParseGroupKind(kind))
	return err
}

func parse(t failer, namespace, source string) *object {
	t.Helper()
	o := &object{}
	if err := yaml.Unmarshal([]byte(source), o); err != nil {
		t.Fatalf("%s: %v", source, err)
	}
	o.SetNamespace(namespace)
	return o
}

func refOf(o *object) ref {
	return ref{Kind: o.GroupVersionKind().GroupKind().String(), Name: o.GetName()}
}

func (c *cluster) resource(t failer, kind, namespace string) dynamic.ResourceInterface {
	t.Helper()
	mapping, err := c.mapper.RESTMapping(schema.ParseGroupKind(kind))
	must(t, err)
	if mapping.Scope.Name() == meta.RESTScopeNameRoot {
		namespace = ""
	}
	return c.client.Resource(mapping.Resource).Namespace(namespace)
}

func (c *cluster) create(t failer, o *object) error {
	_, err := c.resource(t, refOf(o).Kind, o.GetNamespace()).Create(t.Context(), o, metav1.CreateOptions{FieldValidation: "Strict"})
	return err
}

// get returns nil if the object does not exist.
func (c *cluster) get(t failer, namespace string, r ref) *object {
	t.Helper()
	o, err := c.resource(t, r.Kind, namespace).Get(t.Context(), r.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) {
		return nil
	}
	must(t, err)
	return o
}

func (c *cluster) delete(t failer, namespace string, r ref, policy metav1.DeletionPropagation) {
	t.Helper()
	// A cleanup function has no live context.
	err := c.resource(t, r.Kind, namespace).Delete(context.Background(), r.Name, metav1.DeleteOptions{PropagationPolicy: &policy})
	if !apierrors.IsNotFound(err) {
		must(t, err)
	}
}

func (c *cluster) awaitGone(t failer, namespace string, r ref) {
	t.Helper()
	await(t, r.String()+" is gone", func() error {
		if o := c.get(t, namespace, r); o != nil {
			return fmt.Errorf("got %v", o)
		}
		return nil
	})
}

func (c *cluster) newNamespaceName() string {
	c.namespaces++
	return fmt.Sprint("shop-", c.namespaces)
}

// banObjects makes the policy "ban" reject the administrator's writes of the objects named "a" of some resources, while the
// namespace has a Pod Security level, which may be "none" or "any". It returns a function that lifts the ban.
func (c *cluster) banObjects(t failer, namespace, level string, resources ...string) (lift func()) {
	awaitBan := func(want bool) {
		await(t, "the ban has changed", func() error {
			probe := parse(t, "other", "{apiVersion: v1, kind: ConfigMap, metadata: {name: probe-"+namespace+"}}")
			_, err := c.resource(t, "ConfigMap", "other").Create(context.Background(), probe, metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}})
			if want && apierrors.IsInvalid(err) || !want && err == nil {
				return nil
			}
			return errors.Join(errors.New("the probe got the wrong answer"), err)
		})
	}
	setTarget := func(target string) {
		patch := fmt.Appendf(nil, `{"data": {"target": %q, "level": %q, "resources": %q}}`, target, level, strings.Join(resources, ","))
		t.Logf("ban %s", patch)
		_, err := c.resource(t, "ConfigMap", "other").Patch(context.Background(), "ban", types.MergePatchType, patch, metav1.PatchOptions{})
		must(t, err)
		awaitBan(target == namespace)
	}
	setTarget(namespace)
	return func() { setTarget("none") }
}

// contents has the objects of a namespace, and the Namespace.
type contents map[ref]*object

func (c *cluster) read(t failer, namespace string) contents {
	t.Helper()
	all, self := contents{}, ref{Kind: "Namespace", Name: namespace}
	if all[self] = c.get(t, "", self); all[self] == nil {
		return contents{}
	}
	for _, kind := range c.kinds {
		if slices.Contains(transientKinds, kind) {
			continue
		}
		list, err := c.resource(t, kind, namespace).List(t.Context(), metav1.ListOptions{})
		must(t, err)
		for i := range list.Items {
			all[refOf(&list.Items[i])] = &list.Items[i]
		}
	}
	return all
}

// settle returns the contents of a namespace when the controllers have acted on them.
func (c *cluster) settle(t failer, namespace string) (all contents) {
	t.Helper()
	await(t, "the controllers have acted", func() error {
		all = c.read(t, namespace)
		if len(all) > 0 && all[ref{Kind: "ServiceAccount", Name: "default"}] == nil {
			return errors.New("the default ServiceAccount is missing")
		}
		for r, o := range all {
			if reason := all.whyUnsettled(o); reason != "" {
				return fmt.Errorf("%s %s", r, reason)
			}
		}
		return nil
	})
	return all
}

func (all contents) ofKind(kind string) (found []*object) {
	for r, o := range all {
		if r.Kind == kind {
			found = append(found, o)
		}
	}
	return found
}

func ownerRef(owner metav1.OwnerReference) ref {
	return ref{Kind: schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).GroupKind().String(), Name: owner.Name}
}

func (all contents) whyUnsettled(o *object) string {
	for _, owner := range o.GetOwnerReferences() {
		if found := all[ownerRef(owner)]; found == nil || found.GetUID() != owner.UID {
			return "has lost its owner"
		}
	}
	kind := refOf(o).Kind
	createsPods := slices.Contains([]string{"Deployment.apps", "ReplicaSet.apps", "ReplicationController"}, kind)
	isBlocked := strings.Contains(fmt.Sprint(field(o, "status", "conditions")), "CreateError")
	account := ref{Kind: "ServiceAccount", Name: o.GetAnnotations()["kubernetes.io/service-account.name"]}
	switch {
	case o.GetDeletionTimestamp() != nil:
		return "is being deleted"
	case createsPods && !isBlocked && field(o, "status", "observedGeneration") != o.GetGeneration():
		return "has not been observed"
	case kind == "ResourceQuota" && fmt.Sprint(field(o, "spec", "hard")) != fmt.Sprint(field(o, "status", "hard")):
		return "is not in effect"
	case kind == "Secret" && account.Name != "" && (field(o, "data", "token") == nil || !isTokenOf(o, all[account])):
		return "has no valid token"
	case kind == "Service" && field(o, "spec", "type") == "LoadBalancer" && o.GetAnnotations()[givenAddress] == "":
		return "waits for the load balancer"
	}
	return ""
}

func isTokenOf(secret, account *object) bool {
	return account != nil && secret.GetAnnotations()["kubernetes.io/service-account.uid"] == string(account.GetUID())
}

const givenAddress = "network.tripod.dev/given"

func field(o *object, path ...string) any {
	if o == nil {
		return nil
	}
	value, _, _ := unstructured.NestedFieldNoCopy(o.Object, path...)
	return value
}

// save takes a snapshot, and reads the namespace from its file.
func (c *cluster) save(t failer, namespace string) *restore.State {
	t.Helper()
	file, err := c.admin.SaveSnapshot(t.Context())
	must(t, err)
	path := filepath.Join(c.snapshots, file.Name)
	source := restore.Source{Path: path, NewDecrypt: func([]byte) restore.Decrypt { return nil }}
	saved, err := restore.ReadSnapshot(t.Context(), source, namespace)
	must(t, err)
	must(t, os.Remove(path))
	return saved
}

// plan does what `controld snapshot restore --dry-run` does. Its error is the command's refusal.
func (c *cluster) plan(t failer, saved *restore.State, options restore.Options) (*restore.Cluster, *restore.Plan, error) {
	t.Helper()
	api, err := restore.Connect(c.config)
	must(t, err)
	api.Admission, api.RetryFor = restorepeer.Admission{}, time.Minute
	live, err := api.Read(t.Context(), saved)
	must(t, err)
	plan, err := restore.NewPlan(saved, live, options)
	if err != nil {
		return nil, nil, err
	}
	if err := api.Preflight(t.Context(), plan); err != nil {
		return nil, nil, err
	}
	var preview strings.Builder
	plan.PrintPreview(&preview)
	t.Logf("the plan:\n%s", &preview)
	return api, plan, nil
}
