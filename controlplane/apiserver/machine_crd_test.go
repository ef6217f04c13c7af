package apiserver_test

import (
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/yaml"
	"k8s.io/client-go/dynamic"

	"github.com/tripod-cluster/tripod/api/auth/controllerauth"
	"github.com/tripod-cluster/tripod/api/machine"
	"github.com/tripod-cluster/tripod/internal/testsupport/poll"
)

// installMachineCRD returns a client with the role of the power controller, and an administrator's client.
func installMachineCRD(t *testing.T) (machine.Client, dynamic.ResourceInterface) {
	c := startWithHardenedRoles(t)
	user, _ := controllerauth.User("machinepower")
	controller := machine.Client{Dynamic: dynamic.NewForConfigOrDie(c.asController(user))}
	admin := dynamic.NewForConfigOrDie(c.server.LoopbackConfig()).Resource(machine.Resource)
	poll.UntilNoError(t, within, "Machines are served", func() error {
		if err := controller.InstallCRD(t.Context()); err != nil {
			return err
		}
		_, err := admin.List(t.Context(), metav1.ListOptions{})
		return err
	})
	return controller, admin
}

func machineManifest(t *testing.T, spec string) *unstructured.Unstructured {
	object := &unstructured.Unstructured{}
	requireNoError(t, yaml.Unmarshal([]byte("apiVersion: tripod.dev/v1\nkind: Machine\nmetadata: {generateName: host-}\nspec: {"+spec+"}"), &object.Object))
	return object
}

func TestMachineCRD_Validation(t *testing.T) {
	_, admin := installMachineCRD(t)
	const account = "username: u, passwordKey: k, "
	for _, tc := range []struct{ spec, failure string }{
		{"redfish: {" + account + "address: 'bmc.example:8443', fingerprint: " + strings.Repeat("AB:", 31) + "AB}, autoscale: true", ""},
		{"ipmi: {" + account + "address: '[2001:db8::1]:623', cipherSuite: 3}", ""},
		{"ipmi: {" + account + "address: '2001:db8::1'}", ""},
		{"wakeOnLAN: {mac: '00:00:5e:00:53:01', broadcast: 192.0.2.255}", ""},
		{"zone: room-a, rack: '7', removeNodeAfter: 1h30m", ""},
		{"redfish: {" + account + "address: 'https://bmc.example'}", "without a scheme"},
		{"redfish: {" + account + "address: bmc, fingerprint: abc}", "64 hexadecimal"},
		{"ipmi: {" + account + "address: bmc, cipherSuite: 0}", "supported values"},
		{"ipmi: {" + account + "address: bmc}, wakeOnLAN: {mac: '00:00:5e:00:53:01'}", "only one"},
		{"wakeOnLAN: {mac: eth0}", "MAC address"},
		{"autoscale: true", "needs one"},
		{"rack: row 1", "spec.rack"},
		{"removeNodeAfter: 3d", "such as 72h"},
		{"removeNodeAfter: 5s", "at least 10m"},
	} {
		created, err := admin.Create(t.Context(), machineManifest(t, tc.spec), metav1.CreateOptions{DryRun: []string{metav1.DryRunAll}, FieldValidation: "Strict"})
		if err == nil {
			_, err = machine.FromUnstructured(created)
		}
		if (err == nil) != (tc.failure == "") || err != nil && !strings.Contains(err.Error(), tc.failure) {
			t.Errorf("%s: got %v, want the failure %q", tc.spec, err, tc.failure)
		}
	}
}

func TestMachineCRD_ManifestCannotReplayARequest(t *testing.T) {
	controller, admin := installMachineCRD(t)
	ctx := t.Context()
	created, err := admin.Create(ctx, machineManifest(t, "ipmi: {address: bmc, username: u, passwordKey: k}"), metav1.CreateOptions{})
	requireNoError(t, err)
	name := created.GetName()
	_, err = controller.Submit(ctx, &corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: name}}, machine.Request{Action: machine.ActionOff, Requester: machine.ByOperator})
	requireNoError(t, err)
	m, err := controller.Get(ctx, name)
	requireNoError(t, err)
	exported, err := m.ToUnstructured()
	requireNoError(t, err)
	stale, now := *m, m.CreationTimestamp

	// Every field is set, so that one which the schema lacks is noticed.
	m.Status = machine.Status{ObservedGeneration: 1, Method: "IPMI", Power: machine.PowerOn, Reason: "r", Problem: "p", ProblemSince: &now, Request: &machine.Request{
		Action: machine.ActionOff, Requester: machine.ByOperator, Reason: "r", Hard: true, IgnorePods: true, ID: "i", Time: now,
		Scope: "s", BootID: "b", Phase: machine.Succeeded, PhaseTime: now, Message: "m", Outdated: true,
	}}
	requireNoError(t, controller.UpdateStatus(ctx, m))
	if err := controller.UpdateStatus(ctx, &stale); !apierrors.IsConflict(err) {
		t.Errorf("a stale status update: got %v, want Conflict", err)
	}
	exported.SetResourceVersion(m.ResourceVersion)
	_, err = admin.Update(ctx, exported, metav1.UpdateOptions{})
	requireNoError(t, err)
	if got, err := controller.Get(ctx, name); err != nil || !equality.Semantic.DeepEqual(got.Status, m.Status) {
		t.Errorf("after applying the old manifest: got %+v, %v, want the status %+v", got, err, m.Status)
	}

	requireNoError(t, admin.Delete(ctx, name, metav1.DeleteOptions{}))
	exported.SetResourceVersion("")
	if got, err := admin.Create(ctx, exported, metav1.CreateOptions{}); err != nil || got.Object["status"] != nil {
		t.Errorf("after creating it from the old manifest: got %v, %v, want no status", got, err)
	}
}
