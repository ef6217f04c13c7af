package ceph

import (
	"errors"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/controlplane/internal/feature"
	"github.com/tripod-cluster/tripod/controlplane/internal/hostclient"
	"github.com/tripod-cluster/tripod/controlplane/internal/security/secretstore/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/ceph/cephapi"
	"github.com/tripod-cluster/tripod/internal/hostapi"
)

type fakeAPI struct {
	feature.API
	kube kubernetes.Interface
}

func (f fakeAPI) Client() (kubernetes.Interface, error) { return f.kube, nil }

func TestDisconnect_ReplacesAnUnreadableRecordUnlessAPVExists(t *testing.T) {
	calls := fakeCephProgram(t, "")
	m := New(&feature.Peer{}, secretstoretest.New(t))
	withLostKey, err := secretstoretest.New(t).Keyring.Encrypt(connectionKey, []byte(`{"disconnected": true}`))
	if err == nil {
		_, err = m.secrets.Records.Propose(t.Context(), &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte(connectionKey), Value: withLostKey}})
	}
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, "refusal", errorText(m.MayStop(t.Context(), "a")), "controld storage disconnect")

	pv := &corev1.PersistentVolume{}
	pv.Spec.CSI = &corev1.CSIPersistentVolumeSource{Driver: cephapi.Driver, VolumeHandle: "shared/v"}
	m.API = fakeAPI{kube: fake.NewSimpleClientset(pv)}
	wantText(t, "with a PV", errorText(m.disconnect(t.Context(), hostapi.None{}, nil)), "delete the PVCs and PVs")

	m.API = fakeAPI{kube: fake.NewSimpleClientset()}
	if err := errors.Join(m.disconnect(t.Context(), hostapi.None{}, nil), m.MayStop(t.Context(), "a")); err != nil || calls() != "" {
		t.Errorf("got error %v and the calls %q, want a repaired record and no call", err, calls())
	}
}

func TestMissingTools_NameThePeer(t *testing.T) {
	var reported string
	err := missingTools([]hostclient.Result[toolsState]{
		{Host: hostclient.Host{Name: "a"}, Value: toolsState{Installed: true}},
		{Host: hostclient.Host{Name: "b"}},
		{Host: hostclient.Host{Name: "c"}, Err: hostapi.ErrUnreachable},
	}, func(message string) { reported += message })
	wantText(t, "error", errorText(err), "peer b cannot manage volumes")
	wantText(t, "warning", reported, "not known whether peer c")
}
