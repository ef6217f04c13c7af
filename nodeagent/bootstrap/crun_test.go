package bootstrap

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCheckCrun_RefusesWhatCannotStartPods(t *testing.T) {
	const features = "echo +SYSTEMD +APPARMOR +CAP +SECCOMP"
	for name, c := range map[string]struct {
		crun, containerd, want string
		host                   crunHost
	}{
		"Debian 12":              {crun: "echo crun version 1.8.1;" + features, containerd: "1.6.20"},
		"containerd 2":           {crun: "echo crun version 1.21;" + features, containerd: "2.1.4"},
		"development build":      {crun: "echo crun version UNKNOWN;" + features, containerd: "2.1.4"},
		"too old":                {crun: "echo crun version 1.14.1;" + features, containerd: "2.1.4", want: "install 1.14.3 or newer"},
		"missing":                {want: "apt-get install crun"},
		"broken":                 {crun: "echo libyajl is missing >&2; exit 127", want: "libyajl is missing"},
		"another program":        {crun: "echo runc version 1.1.5", want: "no version of crun"},
		"without seccomp":        {crun: "echo crun version 1.21 +SYSTEMD +CAP", want: "without SECCOMP"},
		"hybrid cgroups":         {crun: "echo crun version 1.21;" + features, host: crunHost{hybridControllers: "hugetlb"}, want: "both cgroup v1 and v2 (hugetlb)"},
		"systemd with D-Bus":     {crun: "echo crun version 1.8.1;" + features, host: crunHost{cgroupV2: true, systemdDriver: true, hasSystemBus: true, mayRaiseLimits: true}},
		"systemd without D-Bus":  {crun: "echo crun version 1.21;" + features, host: crunHost{systemdDriver: true}, want: "apt-get install dbus"},
		"fixed limits, old crun": {crun: "echo crun version 1.13;" + features, host: crunHost{cgroupV2: true}, want: "CAP_SYS_RESOURCE"},
		"fixed limits, new crun": {crun: "echo crun version 1.14;" + features, host: crunHost{cgroupV2: true}},
		"containerd is optional": {crun: "echo crun version 1.8.1;" + features},
	} {
		dir := t.TempDir()
		files := map[string]string{}
		if c.crun != "" {
			files["crun"] = "#!/bin/sh\n" + c.crun
		}
		if c.containerd != "" {
			files["containerd"] = "#!/bin/sh\necho containerd " + c.containerd
		}
		for file, content := range files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		t.Setenv("PATH", dir)
		err := checkCrun(t.Context(), c.host)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestContainerdConfig_CrunIsASecondHandler(t *testing.T) {
	for _, major := range []int{1, 2} {
		for _, c := range []struct {
			hasCrun, defaultsToCrun bool
			wantDefault             string
		}{{false, false, "runc"}, {true, true, "crun"}, {true, false, "runc"}} {
			conf, err := containerdConfig(ContainerdSettings{Major: major, Minor: 7, SystemdCgroup: true, HasCrun: c.hasCrun, DefaultsToCrun: c.defaultsToCrun})
			if err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(t.TempDir(), "config.toml")
			if err := os.WriteFile(file, conf, 0o600); err != nil {
				t.Fatal(err)
			}
			text := string(conf)
			if !strings.Contains(text, `default_runtime_name = "`+c.wantDefault+`"`) || !strings.Contains(text, ".runtimes.runc]") ||
				hasCrunHandler(file) != c.hasCrun || strings.Contains(text, "BinaryName = \"crun\"\n        SystemdCgroup = true\n") != c.hasCrun {
				t.Errorf("containerd %d: got\n%s\nwant %+v", major, text, c)
			}
		}
	}
}
