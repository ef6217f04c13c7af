package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"pgregory.net/rapid"

	"github.com/tripod-cluster/tripod/api/sitedns"
	"github.com/tripod-cluster/tripod/cmd/internal/cli"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
	"github.com/tripod-cluster/tripod/internal/testsupport/property"
)

// kindsOfHosts describe a running cluster, so the report may name the kind in place of its objects.
var kindsOfHosts = []string{
	"Event", "Event.events.k8s.io", "Lease.coordination.k8s.io", "CSIStorageCapacity.storage.k8s.io", "CSINode.storage.k8s.io",
	"VolumeAttachment.storage.k8s.io", "ResourceSlice.resource.k8s.io", "IPAddress.networking.k8s.io", "ServiceCIDR.networking.k8s.io",
	"CertificateSigningRequest.certificates.k8s.io", "PodCertificateRequest.certificates.k8s.io", "Machine.tripod.dev",
	"StorageVersionMigration.storagemigration.k8s.io",
}

// reportEntry and importReport are the JSON output of `controld import`.
type reportEntry struct{ Kind, Namespace, Name, Action, Note, Warning string }

type importReport struct {
	Namespaces []struct {
		Namespace string
		Steps     []reportEntry
	}
	LeftOut []reportEntry
	DNS     struct{ Commands, Unsupported []string }
}

func (r *importReport) entries() []reportEntry {
	all := slices.Clone(r.LeftOut)
	for _, plan := range r.Namespaces {
		all = append(all, plan.Steps...)
	}
	return all
}

// importCase is one import of a generated site, and its results.
type importCase struct {
	*oldSite
	old, target *importPeer
	// selected is empty if all namespaces are imported. included and excluded may be nil.
	selected           []string
	included, excluded *oldObject

	preview  string
	report   importReport
	byName   map[objectID][]reportEntry
	exitCode int
	copies   clusterContents
}

func TestProperty_ImportAccountsForEveryObject(t *testing.T) {
	old, target := startImportPeer(t), startImportPeer(t)
	previousAdmin, previousPath := admin, adminKubeconfigPath
	t.Cleanup(func() { admin, adminKubeconfigPath = previousAdmin, previousPath })
	admin, adminKubeconfigPath = target.admin, target.kubeconfig
	for _, p := range []*importPeer{old, target} {
		p.awaitReady(t)
		class := &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": map[string]any{"name": "local"}, "provisioner": "disks.tripod.dev",
		}}
		_, err := p.resource(idOfObject(class)).Apply(t.Context(), "local", class, metav1.ApplyOptions{FieldManager: "test", Force: true})
		requireNoError(t, err)
	}
	_, err := hostapi.Call(t.Context(), old.admin, sitedns.ChangeRoute, sitedns.Change{Set: sitedns.Settings{Upstreams: []string{"192.0.2.54"}}})
	requireNoError(t, err)
	checkGeneratorCoversKinds(t, old)

	property.Check(t, 6, func(t *rapid.T) {
		old.reset(t)
		target.reset(t)
		c := &importCase{oldSite: generateSite(t), old: old, target: target}
		c.dnsCommands = append(c.dnsCommands, "controld dns upstream set 192.0.2.54")
		c.chooseOptions()
		c.createObjects()
		before := old.contents(t)
		c.runImport()
		after := old.contents(t)
		for id, o := range before {
			if after[id] != nil && after[id].GetUID() == o.GetUID() { // The old controllers keep working.
				c.checkAccountedFor(id)
			}
		}
		for _, o := range c.objects {
			c.checkObject(o)
			c.checkNeeds(o)
			c.checkSelector(o)
		}
		c.checkStrictPolicy()
		c.checkSummary()
	})
}

func checkGeneratorCoversKinds(t *testing.T, old *importPeer) {
	missing := maps.Clone(old.resources)
	sites := rapid.Custom(generateSite)
	for seed := range 30 {
		for _, o := range sites.Example(seed).objects {
			delete(missing, o.id().Kind)
		}
	}
	for kind := range missing {
		if !slices.Contains(kindsOfHosts, kind) {
			t.Fatalf("the generator lacks the kind %s", kind)
		}
	}
}

func (c *importCase) chooseOptions() {
	users := slices.DeleteFunc(slices.Clone(c.objects), func(o *oldObject) bool {
		return o.purpose != userObject || o.staysBehind || o.GetNamespace() == "" || o.owner != nil
	})
	switch choose(c.oldSite, "options", "all", "namespace", "include", "all", "exclude") {
	case "namespace":
		c.selected = c.namespaces[:1]
	case "include":
		slices.Reverse(users) // The last objects of a part have the most needs.
		c.included = choose(c.oldSite, "included", users...)
		c.selected = []string{c.included.GetNamespace()}
	case "exclude":
		c.excluded = choose(c.oldSite, "excluded", users...)
	}
}

func (c *importCase) createObjects() {
	ctx := context.Background()
	for _, o := range c.objects {
		c.old.awaitKind(c.t, o.id().Kind)
		if o.owner != nil {
			o.SetOwnerReferences([]metav1.OwnerReference{*metav1.NewControllerRef(o.owner, o.owner.GroupVersionKind())})
		}
		// Admission refuses a pod until its caches have what the pod names.
		requireNoError(c.t, poll.Wait(importPeerTimeout/10, func() error {
			created, err := c.old.client.Resource(c.old.resources[o.id().Kind].GroupResource().WithVersion(o.GroupVersionKind().Version)).
				Namespace(o.GetNamespace()).Create(ctx, o.Unstructured, metav1.CreateOptions{})
			if apierrors.IsInvalid(err) || apierrors.IsBadRequest(err) {
				c.t.Errorf("the generator made an invalid %v: %v", o.id(), err)
				return nil
			}
			if err != nil {
				return fmt.Errorf("create %v: %w", o.id(), err)
			}
			o.SetUID(created.GetUID())
			return nil
		}))
		if o.conflicts {
			other := o.DeepCopy()
			other.SetUID("")
			other.Object["value"] = int64(1)
			_, err := c.target.resource(o.id()).Create(ctx, other, metav1.CreateOptions{})
			requireNoError(c.t, err)
		}
		if o.address != "" {
			requireNoError(c.t, poll.Wait(importPeerTimeout, func() error { return c.old.checkAddress(o) }))
		}
	}
}

func (p *importPeer) checkAddress(service *oldObject) error {
	live, err := p.resource(service.id()).Get(context.Background(), service.GetName(), metav1.GetOptions{})
	if err != nil {
		return err
	}
	if status := fmt.Sprint(live.Object["status"]); !strings.Contains(status, "ip:"+service.address) {
		return fmt.Errorf("%v: got the status %s, want the address %s", service.id(), status, service.address)
	}
	return nil
}

// command runs controld, which must complete, and returns its output and exit code.
func (c *importCase) command(arguments ...string) (string, int) {
	var output strings.Builder
	command := root()
	command.SetOut(&output)
	command.SetErr(io.Discard)
	command.SetArgs(arguments)
	err := command.ExecuteContext(context.Background())
	if err == nil {
		return output.String(), 0
	}
	if exitCode(err) != cli.ExitDegraded {
		c.t.Fatalf("controld %s: got %v, want it to complete", strings.Join(arguments, " "), err)
	}
	return output.String(), cli.ExitDegraded
}

func (c *importCase) runImport() {
	arguments := []string{"import", "--kubeconfig", c.old.kubeconfig}
	for _, name := range c.selected {
		arguments = append(arguments, "--namespace", name)
	}
	for flag, o := range map[string]*oldObject{"--include": c.included, "--exclude": c.excluded} {
		if o != nil {
			arguments = append(arguments, flag, o.id().Kind+"/"+o.GetName())
		}
	}
	for _, o := range c.objects {
		if o.GetKind() == "StorageClass" {
			arguments = append(arguments, "--keep-volumes", o.GetName())
		}
	}
	c.preview, _ = c.command(append(arguments, "--dry-run")...)
	c.t.Logf("controld %s\n%s", strings.Join(arguments, " "), c.preview)
	output, code := c.command(append(arguments, "--yes", "-o", "json")...)
	requireNoError(c.t, json.Unmarshal([]byte(output), &c.report))
	c.exitCode, c.byName = code, map[objectID][]reportEntry{}
	for _, entry := range c.report.LeftOut {
		id := objectID{entry.Kind, entry.Namespace, entry.Name}
		c.byName[id] = append(c.byName[id], entry)
	}
	for _, plan := range c.report.Namespaces {
		for _, entry := range plan.Steps {
			for _, namespace := range []string{"", plan.Namespace} {
				id := objectID{entry.Kind, namespace, entry.Name}
				c.byName[id] = append(c.byName[id], entry)
			}
			if entry.Action == "hold" {
				c.target.awaitKind(c.t, entry.Kind)
			}
		}
	}
	c.command("import", "start", "--yes", "--skip-final-import", "--empty-volumes", "--no-wait")
	c.copies = c.target.contents(c.t)
}

func (c *importCase) hasReason(id objectID) bool {
	return slices.ContainsFunc(c.byName[id], func(e reportEntry) bool { return e.Action == "skip" && e.Note+e.Warning != "" })
}

func (c *importCase) hasWarning(id objectID) bool {
	return slices.ContainsFunc(c.byName[id], func(e reportEntry) bool { return e.Warning != "" })
}

func (c *importCase) isCopied(o *oldObject) bool {
	return c.copies[o.id()] != nil && c.copies[o.id()].GetAnnotations()[markerKey] != ""
}

func (c *importCase) isSelected(namespace string) bool {
	return slices.Contains(c.selected, namespace) || len(c.selected) == 0 && slices.Contains(c.namespaces, namespace)
}

// checkAccountedFor covers every object of the old cluster, including those that Kubernetes has created.
func (c *importCase) checkAccountedFor(id objectID) {
	switch {
	case c.copies[id] != nil, c.hasReason(id):
	case slices.Contains(kindsOfHosts, id.Kind) && c.hasReason(objectID{Kind: id.Kind, Name: "*"}):
	case len(c.selected) > 0 && !c.isSelected(id.Namespace) && c.hasReason(objectID{Kind: "Namespace", Name: id.Namespace}):
	case c.isSelected(id.Namespace) && c.isCreatedLater(id):
	default:
		c.t.Errorf("%v is neither copied nor named with a reason", id)
	}
}

// isCreatedLater reports whether the new cluster's controllers have yet to create the default ServiceAccount.
func (c *importCase) isCreatedLater(id objectID) bool {
	return id.Kind == "ServiceAccount" && id.Name == "default" && len(c.byName[id]) > 0
}

func (c *importCase) checkObject(o *oldObject) {
	id, isCopied := o.id(), c.isCopied(o)
	isWanted := o == c.included || c.included == nil && c.isSelected(id.Namespace) && o != c.excluded
	isLost := !isCopied && o.purpose == userObject && o != c.excluded && (isWanted || len(c.selected) == 0)
	switch {
	case isCopied && (o == c.excluded || o.purpose == addOnObject):
		c.t.Errorf("%v is copied, want it left out", id)
	case !isCopied && isWanted && o.purpose <= passiveObject && !o.staysBehind:
		c.t.Errorf("%v is left out, want it copied", id)
	case isLost && !c.hasWarning(id):
		c.t.Errorf("%v is left out without a warning", id)
	case isCopied && o.needsWarning && !c.hasWarning(id):
		c.t.Errorf("%v cannot work as it did, and has no warning", id)
	case !isCopied && o.purpose <= passiveObject && len(c.selected) == 0 && o.GetKind() != "Namespace" && !c.isInPreview(o):
		c.t.Errorf("%v is left out, and the text of the report does not name it", id)
	case isCopied && o.address != "":
		requireNoError(c.t, poll.Wait(importPeerTimeout/10, func() error { return c.target.checkAddress(o) }))
	}
	c.mayWarn = c.mayWarn || isLost || o.needsWarning || o.conflicts
}

func (c *importCase) isInPreview(o *oldObject) bool {
	return slices.Contains(strings.Fields(c.preview), strings.ToLower(o.id().Kind)+"/"+o.GetName())
}

func (c *importCase) checkNeeds(o *oldObject) {
	if !c.isCopied(o) || o.GetKind() == "Namespace" && c.included != nil {
		return
	}
	for _, needed := range o.needs {
		// An object comes only with its own namespace, unless it is in kube-system.
		isOutOfReach := func(o *oldObject) bool {
			return o.GetNamespace() != "" && o.GetNamespace() != "kube-system" && !c.isSelected(o.GetNamespace())
		}
		switch {
		case needed.conflicts && !c.hasWarning(needed.id()):
			c.t.Errorf("%v gets another %v than it had, without a warning", o.id(), needed.id())
		case c.isCopied(needed), needed == c.excluded, slices.Contains(needed.needs, c.excluded) && c.hasWarning(needed.id()):
		case !isOutOfReach(needed) && !slices.ContainsFunc(needed.needs, isOutOfReach):
			c.t.Errorf("%v is copied without %v, which it needs", o.id(), needed.id())
		case !c.hasWarning(o.id()) && !c.hasWarning(needed.id()) && !c.hasWarning(objectID{Kind: needed.id().Kind, Name: needed.GetName()}):
			c.t.Errorf("%v needs %v from another namespace, and nothing warns of it", o.id(), needed.id())
		}
	}
}

var protectedNamespaces = []string{"kube-system", "kube-public", "kube-node-lease"}

// checkSelector checks that the copy of a cluster-wide rule selects the applications' namespaces, but not Tripod's.
func (c *importCase) checkSelector(o *oldObject) {
	if o.selectorPath == nil || !c.isCopied(o) {
		return
	}
	root := c.copies[o.id()].Object
	if webhooks, isList := root["webhooks"].([]any); isList {
		root = webhooks[0].(map[string]any)
	}
	fields, _, err := unstructured.NestedMap(root, o.selectorPath...)
	requireNoError(c.t, err)
	var typed metav1.LabelSelector
	requireNoError(c.t, runtime.DefaultUnstructuredConverter.FromUnstructured(fields, &typed))
	selector, err := metav1.LabelSelectorAsSelector(&typed)
	requireNoError(c.t, err)
	for _, name := range slices.Concat(protectedNamespaces, c.namespaces) {
		if got, want := selector.Matches(labels.Set{corev1.LabelMetadataName: name}), slices.Contains(c.namespaces, name); got != want {
			c.t.Errorf("%v has the selector %q, want it to select namespace %s: %t", o.id(), selector, name, want)
		}
	}
}

// checkStrictPolicy waits until the copied policy rejects a ConfigMap, and then tries Tripod's namespaces.
func (c *importCase) checkStrictPolicy() {
	if c.strictBinding == nil || !c.isCopied(c.strictBinding) {
		return
	}
	create := func(namespace string) error {
		probe := &unstructured.Unstructured{}
		probe.SetGroupVersionKind(corev1.SchemeGroupVersion.WithKind("ConfigMap"))
		probe.SetName(probeName)
		dryRun := metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}}
		_, err := c.target.resource(objectID{Kind: "ConfigMap", Namespace: namespace}).Create(context.Background(), probe, dryRun)
		return err
	}
	requireNoError(c.t, poll.Wait(importPeerTimeout/10, func() error {
		if err := create("default"); err == nil || !strings.Contains(err.Error(), c.strictBinding.GetName()) {
			return fmt.Errorf("got %v in namespace default, want a rejection by %v", err, c.strictBinding.id())
		}
		return nil
	}))
	for _, namespace := range protectedNamespaces {
		if err := create(namespace); err != nil {
			c.t.Errorf("got %v in namespace %s, want no policy there", err, namespace)
		}
	}
}

func (c *importCase) checkSummary() {
	warned := slices.DeleteFunc(c.report.entries(), func(e reportEntry) bool { return e.Warning == "" })
	if (len(warned) > 0) != (c.exitCode == cli.ExitDegraded) {
		c.t.Errorf("got the exit code %d with the warnings %v", c.exitCode, warned)
	}
	if len(c.selected) > 0 {
		return
	}
	if len(warned) > 0 && !c.mayWarn {
		c.t.Errorf("got the warnings %v, want none", warned)
	}
	got, want := slices.Sorted(slices.Values(c.report.DNS.Commands)), slices.Sorted(slices.Values(c.dnsCommands))
	if !slices.Equal(got, want) || len(c.report.DNS.Unsupported) > 0 {
		c.t.Errorf("got the DNS settings %q, want the commands %q", c.report.DNS, want)
	}
}
