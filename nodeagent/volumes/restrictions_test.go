package volumes

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	v1 "k8s.io/api/core/v1"

	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func TestMountRestrictions_ParsedLikeMountCommand(t *testing.T) {
	prerequisite.Root(t) // A user namespace cannot change the atime options of an inherited mount.
	for options, want := range map[string]string{
		"noatime nofail":         "map[]",
		"nosuid,noexec":          "map[/v:[noexec nosuid]]",
		"noexec nodev exec":      "map[/v:[nodev]]",
		"users suid":             "map[/v:[nodev noexec]]",
		"defaults,owner _netdev": "map[/v:[nodev nosuid]]",
	} {
		r := newRig(t)
		r.claim(t, "c", v1.PersistentVolumeSource{Local: &v1.LocalVolumeSource{Path: t.TempDir()}})
		r.updatePV(t, func(s *v1.PersistentVolumeSpec) { s.MountOptions = strings.Fields(options) })
		p := pod(claimVolume("c"))
		requireNoErrors(t, r.Prepare(t.Context(), p))
		if got := fmt.Sprint(r.MountRestrictions(p, &p.Spec.Containers[0])); got != want {
			t.Errorf("%s: got %s, want %s", options, got, want)
		}
		var st unix.Statfs_t
		requireNoErrors(t, unix.Statfs(r.volumeDir(p.UID, "v"), &st))
		if got, want := st.Flags&unix.MS_NOEXEC != 0, strings.Contains(want, "noexec"); got != want {
			t.Errorf("%s: got noexec %t on the host, want %t", options, got, want)
		}
	}
}
