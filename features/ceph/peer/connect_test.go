package peer

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/kubernetes/fake"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/api/health"
	"github.com/tripod-cluster/tripod/controlplane/feature"
	"github.com/tripod-cluster/tripod/controlplane/hostclient"
	"github.com/tripod-cluster/tripod/features/security/secretstoretest"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
)

type fakeAPI struct {
	feature.API
	kube kubernetes.Interface
}

func (f fakeAPI) Client() (kubernetes.Interface, error) { return f.kube, nil }

func TestDisconnect_ReplacesAnUnreadableRecordUnlessAPVExists(t *testing.T) {
	calls := fakeprogram.Install(t, "ceph", "")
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

func TestDisconnect_RemovesTheUsersOfCommandsOrWarns(t *testing.T) {
	for _, c := range []struct{ name, answer, wantCall, wantWarning string }{
		{name: "Ceph answers", wantCall: "auth rm client.tripod-copy.fs"},
		{name: "Ceph answers", wantCall: "auth rm client.tripod-rbd.pool"},
		{name: "a removal fails", answer: `*"auth rm"*) exit 1;;`, wantWarning: cephapi.WarningPrefix + "delete the Ceph user"},
		{name: "Ceph is gone", answer: "*) exit 1;;", wantWarning: cephapi.WarningPrefix + "write tripod/owner"},
	} {
		calls := fakeprogram.Install(t, "ceph", c.answer+`
*"auth ls"*) echo '{"auth_dump": [{"entity": "client.tripod"}, {"entity": "client.tripod-copy.fs"}, {"entity": "client.tripod-rbd.pool"}]}';;`)
		m, reported := newConnectedManager(t, connection{}), ""
		m.API = fakeAPI{kube: fake.NewSimpleClientset()}
		if err := m.disconnect(t.Context(), hostapi.None{}, func(message string) { reported += message }); err != nil {
			t.Fatal(err)
		}
		wantText(t, c.name, reported, c.wantWarning)
		if got := calls(); !strings.Contains(got, c.wantCall) || strings.Contains(got, "auth rm client.tripod\n") {
			t.Errorf("%s: got these calls, want %q and the peers' own user kept:\n%s", c.name, c.wantCall, got)
		}
	}
}

func TestShortEvictions_AreRefusedAndReported(t *testing.T) {
	for _, c := range []struct{ name, fileSystem, answer, want string }{
		{name: "safe", fileSystem: "fs", answer: "echo 2592000.0"},
		{name: "no file system", answer: "echo 3600.0"},
		{name: "Ceph's default", fileSystem: "fs", answer: "echo 3600.0", want: "ceph config set mon mon_osd_blocklist_default_expire 2592000"},
		{name: "no answer", fileSystem: "fs", answer: "exit 1", want: "read Ceph's option"},
	} {
		fakeprogram.Install(t, "ceph", `*"config get mon"*) `+c.answer+`;; *json) echo '{}';;`)
		external := connection{FileSystem: c.fileSystem}
		wantText(t, c.name, errorText(external.checkSettings(t.Context())), c.want)
		wantText(t, c.name, strings.Join(health.Messages(external.fileSystemWarnings(t.Context())), "\n"), c.want)
	}
}

func TestReportUnusablePools_NamesAClassThatTheUserCannotUse(t *testing.T) {
	for code, want := range map[syscall.Errno]string{syscall.ENOENT: "", syscall.EACCES: "whether the class shared works"} {
		fakeprogram.Install(t, "ceph", fmt.Sprintf(`*"subvolume info"*) exit %d;; *"config-key dump"*) echo {};;`, code))
		var reported string
		connection{FileSystem: "fs"}.reportUnusablePools(t.Context(), func(message string) { reported += message })
		wantText(t, code.Error(), reported, want)
	}
}
