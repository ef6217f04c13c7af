package minorupgrade

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"

	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/api/peer"
	"github.com/tripod-cluster/tripod/controlplane/clusterversion"
	"github.com/tripod-cluster/tripod/features/applications"
	"github.com/tripod-cluster/tripod/internal/kube/apisupport"
	"github.com/tripod-cluster/tripod/internal/records"
)

// removalCheck collects the uses of what one version has and the next one lacks.
type removalCheck struct {
	*Manager
	from, to apisupport.Support
	problems health.Report
}

// CheckRemovals returns the settings, requests, manifests and stored objects that need something that the target
// removes. If the target declares only its version, Kubernetes' announced removals are used.
func (m *Manager) CheckRemovals(ctx context.Context, target apisupport.Support) (health.Report, error) {
	r, _, err := clusterversion.Read(m.Records)
	if err != nil || target.Version <= r.Minor {
		return nil, err
	}
	if len(target.Served) == 0 {
		target = m.Support(target.Version)
	}
	c := &removalCheck{Manager: m, from: m.Support(r.Minor), to: target}
	err = errors.Join(c.checkSettings(), c.checkRequests(), c.checkApplications(ctx), c.checkHelmReleases(ctx), c.checkStoredObjects(ctx))
	return c.problems, err
}

func (c *removalCheck) fail(use, nextStep string) {
	c.problems = append(c.problems, health.CheckRemovedAPIs.Fail(fmt.Sprintf("%s, which Kubernetes %s does not support", use, c.to.Version), nextStep))
}

func (c *removalCheck) removes(apiVersion, kind string) bool {
	return c.from.Served.Has(apiVersion, kind) && !c.to.Served.Has(apiVersion, kind)
}

func (c *removalCheck) checkSettings() error {
	const nextStep = "set that key to a value without it, or to an empty one, " + peer.HowToSet
	reports, err := records.List[peerReport](c.Records, reportsPrefix)
	for _, member := range c.Raft.Members() {
		r, found := reports[member.ID.String()]
		if !found {
			c.problems = append(c.problems, health.CheckRemovedAPIs.Fail("peer "+member.Name+" has not reported its API settings", "start it, or first upgrade it to the other peers' version with --to"))
		}
		for _, name := range slices.Sorted(maps.Keys(r.FeatureGates)) {
			if !c.to.AllowsGate(name, r.FeatureGates[name]) {
				c.fail(fmt.Sprintf("peer %s has %s=%t in featureGates", member.Name, name, r.FeatureGates[name]), nextStep)
			}
		}
		for _, unmet := range c.to.UnmetDependencies(r.FeatureGates) {
			c.fail(fmt.Sprintf("peer %s would have the feature gate %s", member.Name, unmet),
				"set both gates alike "+peer.HowToSet)
		}
		for _, name := range slices.Sorted(maps.Keys(r.RuntimeConfig)) {
			known := c.from.Served[name] != nil || c.from.StorageOnly[name] != nil
			if known && c.to.Served[name] == nil {
				c.fail(fmt.Sprintf("peer %s has %s in runtimeConfig", member.Name, name), nextStep)
			}
		}
		for _, name := range r.AdmissionPlugins {
			if !c.to.AdmissionPlugins.Has(name) {
				c.fail(fmt.Sprintf("peer %s names the admission plugin %s", member.Name, name), nextStep)
			}
		}
	}
	return err
}

func (c *removalCheck) checkRequests() error {
	requests, err := records.List[apiRequest](c.Records, requestsPrefix)
	for _, name := range slices.Sorted(maps.Keys(requests)) {
		if r := requests[name]; c.removes(r.APIVersion, r.Kind) {
			c.fail(fmt.Sprintf("on %s, the user %q requested %s of %s", r.Time.Format(time.DateOnly), r.User, r.Kind, r.APIVersion),
				"update that client, then run `controld upgrade forget-requests`")
		}
	}
	return err
}

func (c *removalCheck) checkApplications(ctx context.Context) error {
	all, err := c.Applications(ctx)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		manifests, err := all[name].Manifests()
		c.checkManifests("application "+name, manifests, err)
	}
	return err
}

func (c *removalCheck) checkManifests(owner string, manifests []byte, readErr error) {
	if readErr == nil && len(manifests) == 0 {
		return
	}
	objects, err := applications.AllObjects(manifests)
	if err := cmp.Or(readErr, err); err != nil {
		c.failUnreadable(owner, err)
	}
	var types []metav1.TypeMeta
	for _, o := range objects {
		types = append(types, metav1.TypeMeta{APIVersion: o.GetAPIVersion(), Kind: o.GetKind()})
	}
	c.checkTypes(owner, types)
}

func (c *removalCheck) failUnreadable(owner string, err error) {
	c.problems = append(c.problems, health.CheckRemovedAPIs.Fail(fmt.Sprintf("cannot read the manifests of %s: %v", owner, err), "upgrade or remove it"))
}

func (c *removalCheck) checkTypes(owner string, types []metav1.TypeMeta) {
	for i, t := range types {
		if c.removes(t.APIVersion, t.Kind) && slices.Index(types, t) == i {
			c.fail(fmt.Sprintf("%s contains %s of %s", owner, t.Kind, t.APIVersion), "first upgrade it to a version that uses a newer API")
		}
	}
}

// checkHelmReleases checks the deployed revisions, because Helm cannot upgrade one that contains a removed API.
func (c *removalCheck) checkHelmReleases(ctx context.Context) error {
	client, err := c.Client()
	if err != nil {
		return err
	}
	for page := (metav1.ListOptions{LabelSelector: "owner=helm,status=deployed", Limit: 50}); ; {
		list, err := client.CoreV1().Secrets("").List(ctx, page)
		if err != nil {
			return fmt.Errorf("list the Helm releases: %w", err)
		}
		for _, secret := range list.Items {
			owner := "the Helm release in the Secret " + secret.Namespace + "/" + secret.Name
			types, err := helmReleaseTypes(secret.Data["release"])
			if err != nil {
				c.failUnreadable(owner, err)
			}
			c.checkTypes(owner, types)
		}
		if page.Continue = list.Continue; page.Continue == "" {
			return nil
		}
	}
}

// checkStoredObjects reads the type of each built-in object from its protobuf envelope. It skips the Secrets, which
// have only one version.
func (c *removalCheck) checkStoredObjects(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // This stops the clients of KMS plugins.
	decrypter := sync.OnceValue(func() DecryptFunc { return c.Decrypter(ctx) })
	seen := sets.New[runtime.TypeMeta]()
	for from := "/registry/"; ; {
		page, err := c.Records.Local.Range(&pb.RangeRequest{Key: []byte(from), RangeEnd: []byte("/registry0"), Limit: 2000})
		if err != nil || len(page.Kvs) == 0 {
			return err
		}
		var object runtime.Unknown
		for _, kv := range page.Kvs {
			from = string(kv.Key) + "\x00"
			value := kv.Value
			if bytes.HasPrefix(value, []byte("k8s:enc:")) && !bytes.HasPrefix(kv.Key, []byte("/registry/secrets/")) {
				if value, err = decrypter()(string(kv.Key), value); err != nil {
					return fmt.Errorf("decrypt %s to check its version: %w", kv.Key, err)
				}
			}
			envelope, isProtobuf := bytes.CutPrefix(value, []byte("k8s\x00"))
			if !isProtobuf || object.Unmarshal(envelope) != nil || seen.Has(object.TypeMeta) {
				continue
			}
			seen.Insert(object.TypeMeta)
			if canRead(c.from, object.TypeMeta) && !canRead(c.to, object.TypeMeta) {
				c.fail(fmt.Sprintf("objects such as %s are stored as %s of %s", kv.Key, object.Kind, object.APIVersion),
					"rewrite them with a StorageVersionMigration, or delete them if the kind has no newer version")
			}
		}
	}
}

func canRead(s apisupport.Support, t runtime.TypeMeta) bool {
	return s.Served.Has(t.APIVersion, t.Kind) || s.StorageOnly.Has(t.APIVersion, t.Kind)
}
