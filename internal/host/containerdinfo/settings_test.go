package containerdinfo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const version2Executable = `#!/bin/sh
[ "$1 $3 $4" = "--config config migrate" ] && cat "$2"
`

const version3Config = `version = 3
[plugins]
  [plugins.'io.containerd.cri.v1.images']
    [plugins.'io.containerd.cri.v1.images'.pinned_images]
      sandbox = 'example.test/pause:2'
    [plugins.'io.containerd.cri.v1.images'.registry]
      config_path = 'PATH'
  [plugins.'io.containerd.transfer.v1.local']
    config_path = '/unrelated'
`

const runcHandler = `"containerd": {"defaultRuntimeName": "runc", "runtimes": {"runc": {"runtimeType": "io.containerd.runc.v2", "options": {"SystemdCgroup": true}}}}`

func fakeProcess(t *testing.T, files map[string]string) *process {
	p := &process{dir: t.TempDir()}
	files["cmdline"] = "containerd\x00--config=" + p.dir + "/config.toml\x00"
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(p.dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return p
}

func TestEffectiveSettings_ImageSettings(t *testing.T) {
	for _, c := range []struct {
		name, reported, configPath string
		editedAfterStart           bool
		wantImage                  string
		wantIgnoresMirrors         bool
	}{
		{name: "1.x with defaults", reported: `{"sandboxImage": "example.test/pause:1", "registry": {"configPath": ""}}`, wantImage: "example.test/pause:1", wantIgnoresMirrors: true},
		{name: "1.x with two directories", reported: `{"sandboxImage": "p", "registry": {"configPath": "/a:/etc/containerd/certs.d/"}}`, wantImage: "p"},
		{name: "2 with defaults", reported: `{}`, wantImage: "example.test/pause:2", wantIgnoresMirrors: true},
		{name: "2 with the directory", reported: `{}`, configPath: RegistryConfigDir, wantImage: "example.test/pause:2"},
		{name: "2 with two directories", reported: `{}`, configPath: RegistryConfigDir + ":/a", wantImage: "example.test/pause:2", wantIgnoresMirrors: true},
		{name: "2 with another directory", reported: `{}`, configPath: "/a", wantImage: "example.test/pause:2", wantIgnoresMirrors: true},
		{name: "2 with a file that it has not read", reported: `{}`, configPath: "/a", editedAfterStart: true},
		{name: "another runtime"},
	} {
		daemon := fakeProcess(t, map[string]string{"exe": version2Executable, "config.toml": strings.Replace(version3Config, "PATH", c.configPath, 1)})
		startedAt := time.Now().Add(time.Hour)
		if c.editedAfterStart {
			startedAt = time.Now().Add(-time.Hour)
		}
		if got := effectiveSettings(t.Context(), c.reported, daemon, startedAt); got.SandboxImage != c.wantImage || got.IgnoresMirrors != c.wantIgnoresMirrors {
			t.Errorf("%s: got %+v, want the image %q and IgnoresMirrors=%v", c.name, got, c.wantImage, c.wantIgnoresMirrors)
		}
	}
}

func TestSandboxProblem_OnlyIfNoSandboxCanStart(t *testing.T) {
	const allCapabilities, withoutSysResource = "000001ffffffffff", "000001fffeffffff"
	for _, c := range []struct{ driver, capabilities, score, restrict, wantFix string }{
		{"systemd", allCapabilities, "0", "false", ""},
		{"cgroupfs", allCapabilities, "0", "false", "SystemdCgroup = false"},
		{"systemd", withoutSysResource, "0", "false", "restrict_oom_score_adj = true"},
		{"systemd", withoutSysResource, "0", "true", ""},
		{"systemd", withoutSysResource, "-999", "false", ""},
	} {
		daemon := fakeProcess(t, map[string]string{"status": "CapBnd:\t" + c.capabilities + "\n", "oom_score_adj": c.score})
		settings := effectiveSettings(t.Context(), `{"registry": {}, "restrictOOMScoreAdj": `+c.restrict+`, `+runcHandler+`}`, daemon, time.Now())
		if _, fix := settings.SandboxProblem(c.driver); !strings.Contains(fix, c.wantFix) || (fix == "") != (c.wantFix == "") {
			t.Errorf("%+v: got the fix %q", c, fix)
		}
	}
}

func TestEffectiveSettings_OCIRuntimeOfTheDefaultHandler(t *testing.T) {
	const handlers = `"runtimes": {"runc": {"runtimeType": "io.containerd.runc.v2", "options": {"BinaryName": ""}},
		"fast": {"runtimeType": "io.containerd.runc.v2", "options": {"BinaryName": "crun"}}, "kata": {"runtimeType": "io.containerd.kata.v2"}}`
	for handler, want := range map[string]string{"runc": "runc", "fast": "crun", "kata": ""} {
		reported := `{"containerd": {"defaultRuntimeName": "` + handler + `", ` + handlers + `}}`
		if got := effectiveSettings(t.Context(), reported, nil, time.Time{}).OCIRuntime; got != want {
			t.Errorf("default handler %s: got %q, want %q", handler, got, want)
		}
	}
}
