package peer

import (
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes/fake"
	"k8s.io/client-go/util/workqueue"

	"github.com/tripod-cluster/tripod/api/cephapi"
	"github.com/tripod-cluster/tripod/features/ceph"
	"github.com/tripod-cluster/tripod/internal/hostapi"
	"github.com/tripod-cluster/tripod/internal/testsupport/fakeprogram"
)

func TestShortEvictions_AreLengthenedOrStopAFurtherNode(t *testing.T) {
	const (
		setOption = "config set mon mon_osd_blocklist_default_expire 2592000"
		ownUser   = `{"entity": "client.tripod.v.two.b"}`
		bothUsers = ownUser + `, {"entity": "client.tripod.v.one.a"}`
	)
	shortEntry := `"192.0.2.1:0/1": "` + time.Now().UTC().Add(time.Hour).Format("2006-01-02T15:04:05") + `+0000"`
	for _, c := range []struct {
		name, users, seconds, settings, blocklist string
		wantSet                                   bool
		wantErr                                   string
	}{
		{name: "one node", users: ownUser, seconds: "3600"},
		{name: "Ceph's default", users: bothUsers, seconds: "3600", wantSet: true},
		{name: "a long value", users: bothUsers, seconds: "2592000"},
		{name: "a chosen short value", users: bothUsers, seconds: "600", settings: `{"name": "mon_osd_blocklist_default_expire"}`, wantErr: setOption},
		{name: "a chosen week", users: bothUsers, seconds: "604800", settings: `{"name": "mon_osd_blocklist_default_expire"}`},
		{name: "an earlier short entry", users: bothUsers, seconds: "2592000", blocklist: shortEntry, wantErr: "is on Ceph's blocklist only until"},
	} {
		t.Run(c.name, func(t *testing.T) {
			calls := fakeprogram.Install(t, "ceph", `
*"auth ls"*) echo '{"auth_dump": [`+c.users+`]}';;
*"auth get-or-create"*) echo '[{"key": "key"}]';;
*"config get"*) echo `+c.seconds+`;;
*"config dump"*) echo '[`+c.settings+`]';;
*"osd dump"*) echo '{"blocklist": {`+c.blocklist+`}}';;
*"dump tripod/owner"*) printf %s '{"tripod/owner": "{\"cluster\": \"owner\"}"}';;
*"dump tripod/clients/"*) echo '{"tripod/clients/v.one.a/192.0.2.1:0/1": ""}';;
*"dump tripod/volumes/"*) printf %s '{"tripod/volumes/v": "{\"pool\": \"shared\", \"location\": {}}"}';;
*json) echo '{}';;`)
			kube := fake.NewSimpleClientset(
				&corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: metav1.NamespaceSystem, UID: "owner"}},
				&corev1.Node{ObjectMeta: metav1.ObjectMeta{Name: "b"}},
				&corev1.PersistentVolume{
					ObjectMeta: metav1.ObjectMeta{Name: "v"},
					Spec:       corev1.PersistentVolumeSpec{AccessModes: []corev1.PersistentVolumeAccessMode{corev1.ReadWriteMany}},
				},
				&storagev1.VolumeAttachment{
					ObjectMeta: metav1.ObjectMeta{Name: attachmentName("shared/v", "b"), Finalizers: []string{attachmentFinalizer}},
					Spec:       storagev1.VolumeAttachmentSpec{NodeName: "b", Source: storagev1.VolumeAttachmentSource{PersistentVolumeName: new("v")}},
				},
			)
			m := newConnectedManager(t, connection{FileSystem: "fs"})
			m.API = fakeAPI{kube: kube}
			_, err := m.attach(hostapi.WithCallingNode(t.Context(), "b"), cephapi.AttachRequest{Handle: "shared/v", ID: "two"})
			wantText(t, "the attachment's error", errorText(err), c.wantErr)

			queue := workqueue.NewTypedRateLimitingQueue(workqueue.DefaultTypedControllerRateLimiter[attacherTask]())
			defer queue.ShutDown()
			queue.Add(attacherTask{})
			attacher{Manager: m, kube: kube, queue: queue, orphans: map[ceph.Attachment]bool{}}.runNext(t.Context())
			// The fake keeps its default, so the attachment and the refresh both set the option.
			if got := strings.Count(calls(), setOption); c.wantSet && got != 2 || !c.wantSet && got != 0 {
				t.Errorf("got %d changes of the option, want one by each: %t\n%s", got, c.wantSet, calls())
			}
		})
	}
}
