package timesync

import (
	"io"
	"strings"
	"testing"
)

func TestInstallChrony_OnlyWithoutATimeSource(t *testing.T) {
	for name, prepare := range map[string]func(*fakeHost){
		"default Debian":       func(*fakeHost) {},
		"synchronized":         func(f *fakeHost) { f.synchronized = func() bool { return true } },
		"configured timesyncd": func(f *fakeHost) { f.output["systemd-analyze"] += "NTP=ntp.example.com\n" },
		"running ntpsec":       func(f *fakeHost) { f.startProcess("ntpd", "0000000002000400") },
		"stopped ntpsec":       func(f *fakeHost) { f.output["env"] = "Remv ntpsec [1]\n" },
		"chrony in a pod":      func(f *fakeHost) { f.startProcess("chronyd", "0000000002000400") },
		"chrony without NTS":   func(f *fakeHost) { f.output["env"] = "Inst chrony (3.5-6)\n" },
		"container":            func(f *fakeHost) { f.put("/run/systemd/container", "lxc") },
		"opted out":            func(f *fakeHost) { f.put(optOutFile, "") },
		"daemon not started":   func(f *fakeHost) { f.failing = "is-active" },
	} {
		f := newFakeHost(t)
		f.output["env"], f.output["systemd-analyze"] = "Remv systemd-timesyncd [1]\nInst chrony (4)\n", "#NTP=\nNTP=\n#FallbackNTP=pool.example.com\n"
		prepare(f)
		got := f.InstallChrony(t.Context(), "noded", io.Discard)
		ranApt := strings.Count(f.commands, "install chrony") > strings.Count(f.commands, "--simulate")
		if want := name == "default Debian"; got != want || ranApt != want {
			t.Errorf("%s: got installed=%v after these commands, want %v:\n%s", name, got, want, f.commands)
		}
	}
}
