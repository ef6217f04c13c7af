package volumes

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestPrepare_FileOwners(t *testing.T) {
	prerequisite.Root(t)
	const runAsUser = 1000
	type ownership struct{ uid, mode uint32 }
	defaultUser, itemUser := new(int64(2000)), new(int64(3000))
	object := v1.LocalObjectReference{Name: "object"}
	keys := []v1.KeyToPath{{Key: "a", Path: "a"}, {Key: "a", Path: "dir/b", User: itemUser}, {Key: "a", Path: "root", User: new(int64(0))}}
	name := &v1.ObjectFieldSelector{FieldPath: "metadata.name"}
	credentials := func(user *int64) []v1.VolumeProjection {
		return []v1.VolumeProjection{
			{ServiceAccountToken: &v1.ServiceAccountTokenProjection{Path: "token", User: user}},
			{ClusterTrustBundle: &v1.ClusterTrustBundleProjection{Name: new("none"), Optional: new(true), Path: "bundle", User: user}},
			{Secret: &v1.SecretProjection{LocalObjectReference: object}},
		}
	}
	for title, c := range map[string]struct {
		source v1.VolumeSource
		want   map[string]ownership
	}{
		"ConfigMap with items": {
			source: v1.VolumeSource{ConfigMap: &v1.ConfigMapVolumeSource{LocalObjectReference: object, Items: keys, DefaultUser: defaultUser}},
			want:   map[string]ownership{"a": {2000, 0o644}, "dir/b": {3000, 0o644}, "root": {0, 0o644}},
		},
		"whole Secret": {
			source: v1.VolumeSource{Secret: &v1.SecretVolumeSource{SecretName: object.Name, DefaultUser: defaultUser, DefaultMode: new(int32(0o400))}},
			want:   map[string]ownership{"a": {2000, 0o400}},
		},
		"downward API": {
			source: v1.VolumeSource{DownwardAPI: &v1.DownwardAPIVolumeSource{DefaultUser: defaultUser,
				Items: []v1.DownwardAPIVolumeFile{{Path: "a", FieldRef: name}, {Path: "b", FieldRef: name, User: itemUser}}}},
			want: map[string]ownership{"a": {2000, 0o644}, "b": {3000, 0o644}},
		},
		"projected without users": {
			source: v1.VolumeSource{Projected: &v1.ProjectedVolumeSource{Sources: credentials(nil)}},
			want:   map[string]ownership{"token": {runAsUser, 0o600}, "bundle": {0, 0o644}, "a": {0, 0o644}},
		},
		"projected with defaultUser": {
			source: v1.VolumeSource{Projected: &v1.ProjectedVolumeSource{Sources: credentials(nil), DefaultUser: defaultUser}},
			want:   map[string]ownership{"token": {2000, 0o600}, "bundle": {2000, 0o600}, "a": {2000, 0o644}},
		},
		"projected with both": {
			source: v1.VolumeSource{Projected: &v1.ProjectedVolumeSource{Sources: credentials(itemUser), DefaultUser: defaultUser}},
			want:   map[string]ownership{"token": {3000, 0o600}, "bundle": {3000, 0o600}, "a": {2000, 0o644}},
		},
	} {
		r := newRig(t)
		r.objects.cms[object.Name], r.objects.sec[object.Name] = map[string]string{"a": "1"}, map[string][]byte{"a": []byte("1")}
		p := pod(v1.Volume{Name: "v", VolumeSource: c.source})
		p.Spec.SecurityContext = &v1.PodSecurityContext{RunAsUser: new(int64(runAsUser))}
		requireNoErrors(t, r.Prepare(t.Context(), p))
		for path, want := range c.want {
			var st unix.Stat_t
			requireNoErrors(t, unix.Stat(filepath.Join(r.volumeDir(p.UID, "v"), path), &st))
			if got := (ownership{st.Uid, st.Mode & 0o777}); got != want {
				t.Errorf("%s: %s: got user %d and mode %o, want %d and %o", title, path, got.uid, got.mode, want.uid, want.mode)
			}
		}
	}
}
