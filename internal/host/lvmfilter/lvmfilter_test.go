package lvmfilter

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tripod-cluster/tripod/internal/host/hosttool"
	"github.com/tripod-cluster/tripod/internal/testsupport/prerequisite"
)

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := hosttool.Tool{Name: program}.Run(t.Context(), args...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestMappedVolumes_OmitOtherMappings(t *testing.T) {
	sysfs := t.TempDir()
	write(t, sysfs+"/0/config_info", "192.0.2.1:3300 name=admin,key=client.admin rbd lvm -")
	write(t, sysfs+"/12/config_info", "192.0.2.1:3300 name=tripod.pvc-1.id.node,noshare replicated data -")
	if got := mappedVolumes(sysfs); !slices.Equal(got, []string{"/dev/rbd12"}) {
		t.Errorf("got %q, want only /dev/rbd12", got)
	}
}

func TestReject_KeepsTheHostsFilters(t *testing.T) {
	prerequisite.LoopDevices(t)
	prerequisite.Programs(t, "losetup", "lvm")
	dir := t.TempDir()
	t.Setenv("LVM_SYSTEM_DIR", dir)
	var devices []string
	for _, name := range []string{"volume", "hidden", "disk"} {
		run(t, "truncate", "--size=8M", dir+"/"+name)
		device := run(t, "losetup", "--find", "--show", dir+"/"+name)
		defer run(t, "losetup", "--detach", device)
		run(t, "lvm", "pvcreate", "--devices", device, device)
		devices = append(devices, device)
	}
	volume, hidden, disk := devices[0], devices[1], devices[2]
	for _, c := range []struct {
		name, filters string
		want          []string
	}{
		{name: "no filter", want: []string{hidden, disk}},
		{name: "one filter", filters: `global_filter = ["a|^` + volume + `$|", "a|^` + disk + `$|", "r|.*|"]`, want: []string{disk}},
		{name: "both filters", filters: `global_filter = "r|^` + hidden + `$|"` + "\n" + `filter = ["r|^/dev/none$|"]`, want: []string{disk}},
	} {
		write(t, dir+"/lvm.conf", fmt.Sprintf("devices {\nhints = \"none\"\n%s\n}\n", c.filters))
		arguments, err := reject(t.Context(), []string{volume, "/dev/rbd7"})
		if err != nil {
			t.Fatal(err)
		}
		report := []string{"pvs", "--readonly", "--noheadings", "--options=pv_name"}
		listed := strings.Fields(run(t, "lvm", slices.Concat(report, arguments)...))
		got := slices.DeleteFunc(slices.Clone(devices), func(device string) bool { return !slices.Contains(listed, device) })
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got the devices %q with %q, want %q", c.name, got, arguments, c.want)
		}
	}
}
