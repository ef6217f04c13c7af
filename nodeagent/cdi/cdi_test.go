package cdi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	runtimeapi "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/tripod-cluster/tripod/nodeagent/parts"
)

// fakeRuntime is a fake containerd. An empty version makes it unreachable.
type fakeRuntime struct{ version, config string }

func (c fakeRuntime) Version(context.Context, string) (*runtimeapi.VersionResponse, error) {
	if c.version == "" {
		return nil, errors.New("unreachable")
	}
	return &runtimeapi.VersionResponse{RuntimeName: "containerd", RuntimeVersion: c.version}, nil
}

func (c fakeRuntime) Status(_ context.Context, verbose bool) (*runtimeapi.StatusResponse, error) {
	if !verbose {
		return &runtimeapi.StatusResponse{}, nil
	}
	return &runtimeapi.StatusResponse{Info: map[string]string{"config": c.config}}, nil
}

var debian12Containerd = fakeRuntime{"1.6.20~ds1", "{}"}

// writeSpecDirs writes files to a temporary directory and returns its spec directories, etc and run.
func writeSpecDirs(t *testing.T, files map[string]string) []string {
	top := t.TempDir()
	for name, text := range files {
		path := filepath.Join(top, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return []string{filepath.Join(top, "etc"), filepath.Join(top, "run")}
}

// specWith returns a spec that defines the device v.com/c=d with the given edits.
func specWith(edits string) string {
	return "{cdiVersion: 1.1.0, kind: v.com/c, devices: [{name: d, containerEdits: {" + edits + "}}]}"
}

func TestApply_DetectsNativeSupport(t *testing.T) {
	dirs := writeSpecDirs(t, map[string]string{"etc/a.yaml": specWith("env: [A=1]")})
	for rt, native := range map[fakeRuntime]bool{
		debian12Containerd:                    false,
		{"v1.7.1", `{"enableCDI":true}`}:      false,
		{"1.7.24~ds1", `{"enableCDI":false}`}: false,
		{"1.7.24~ds1", `{}`}:                  false,
		{"1.7.24~ds1", `{"enableCDI":true}`}:  true,
		{"v2.0.0", `{"enableCDI":true}`}:      true,
		{"v2.0.0", `{"enableCDI":false}`}:     false,
		{"v2.3.0", `{"enableCDI":null}`}:      true,
		{"v2.3.0", ``}:                        false,
		{"unknown", `{"enableCDI":true}`}:     false,
	} {
		g, err := Apply(t.Context(), rt, dirs, parts.ContainerEdits{CDI: []string{"v.com/c=d"}})
		if err != nil || (len(g.CDI) == 1) != native || (len(g.env) == 1) == native {
			t.Errorf("%v: got names %q, variables %v, %v; want native CDI = %t", rt, g.CDI, g.env, err, native)
		}
	}
	if _, err := Apply(t.Context(), fakeRuntime{}, dirs, parts.ContainerEdits{CDI: []string{"v.com/c=d"}}); err == nil {
		t.Error("Apply succeeded with an unreachable runtime, want an error")
	}
	if _, err := Apply(t.Context(), fakeRuntime{}, dirs, parts.ContainerEdits{}); err != nil {
		t.Errorf("container without devices: got %v, want no call to the runtime", err)
	}
}

func TestApply_TranslatesToCRI(t *testing.T) {
	dirs := writeSpecDirs(t, map[string]string{
		"etc/older.yaml":  specWith("env: [OLD=1]"),
		"etc/null.yaml":   specWith("hooks: [null]"),
		"etc/empty.yaml":  "",
		"etc/broken.json": "{",
		"run/a.json.tmp":  specWith("env: [HALF=1]"),
		"run/a.yaml": `
cdiVersion: 0.7.0
kind: v.com/c
containerEdits: {env: [COMMON=1, LAST=file], deviceNodes: [{path: /dev/null, type: c, major: 1, minor: 3, fileMode: 438}]}
devices:
- name: d
  containerEdits:
    env: [LAST=a=b]
    mounts: [{hostPath: /tmp, containerPath: /taken, options: [ro, nosuid, nodev, rbind, rslave]}]
    additionalGids: [0, 44, 7]
- {name: e, containerEdits: {deviceNodes: [{path: /dev/e, hostPath: /dev/zero, permissions: r}]}}
- {name: others, containerEdits: {hooks: [{hookName: prestart, path: /h}]}}
`})
	g, err := Apply(t.Context(), debian12Containerd, dirs, parts.ContainerEdits{CDI: []string{"v.com/c=d"}, Annotations: map[string]string{"cdi.k8s.io/x": "v.com/c=e,v.com/c=d", "other": "1"},
		Mounts: []*runtimeapi.Mount{{HostPath: "/volume", ContainerPath: "/v"}, {HostPath: "/volume", ContainerPath: "/taken/"}}})
	if err != nil {
		t.Fatal(err)
	}
	cfg := &runtimeapi.ContainerConfig{Envs: []*runtimeapi.KeyValue{{Key: "LAST", Value: []byte("pod")}, {Key: "OWN", Value: []byte("1")}},
		Linux: &runtimeapi.LinuxContainerConfig{SecurityContext: &runtimeapi.LinuxContainerSecurityContext{SupplementalGroups: []int64{7}}}}
	g.Finish(cfg)
	got := []string{fmt.Sprint(g.CDI, g.Annotations, g.Without, cfg.Linux.SecurityContext.SupplementalGroups)}
	for _, e := range cfg.Envs {
		got = append(got, e.Key+"="+string(e.Value))
	}
	for _, m := range g.Mounts {
		got = append(got, fmt.Sprintf("%s:%s %v %v", m.HostPath, m.ContainerPath, m.Readonly, m.Propagation))
	}
	for _, d := range g.Devices {
		got = append(got, d.HostPath+":"+d.ContainerPath+" "+d.Permissions)
	}
	if want := []string{"[] map[other:1] [nodev nosuid] [7 44]", "OWN=1", "COMMON=1", "LAST=a=b", "/volume:/v false PROPAGATION_PRIVATE",
		"/tmp:/taken true PROPAGATION_HOST_TO_CONTAINER", "/dev/null:/dev/null rwm", "/dev/zero:/dev/e r"}; !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}

func TestApply_AcceptsFieldNamesInAnyCase(t *testing.T) {
	dirs := writeSpecDirs(t, map[string]string{"run/a.yaml": specWith("mounts: [{hostpath: /tmp, containerpath: /m}]")})
	if _, err := Apply(t.Context(), debian12Containerd, dirs, parts.ContainerEdits{CDI: []string{"v.com/c=d"}}); err != nil {
		t.Error(err)
	}
}

func TestApply_RejectsUnusableDevices(t *testing.T) {
	file := func(edits string) map[string]string { return map[string]string{"run/a.yaml": specWith(edits)} }
	for want, files := range map[string]map[string]string{
		"a hook (/h); " + Remedy:       file("hooks: [{hookName: createContainer, path: /h}]"),
		"netDevices":                   file("netDevices: [{hostInterfaceName: a, name: b}]"),
		"intelRdt":                     file("intelRdt: {closID: a}"),
		"of type tmpfs":                file("mounts: [{hostPath: tmpfs, containerPath: /m, type: tmpfs}]"),
		"the option idmap":             file("mounts: [{hostPath: /tmp, containerPath: /m, options: [idmap]}]"),
		"/m: stat /not/there":          file("mounts: [{hostPath: /not/there, containerPath: /m}]"),
		"empty host path":              file("mounts: [{containerPath: /m}]"),
		"/not/there: no such file":     file("deviceNodes: [{path: /not/there}]"),
		"by major and minor number":    file("deviceNodes: [{path: /not/there, type: c, major: 1, minor: 3}]"),
		"device number":                file("deviceNodes: [{path: /dev/null, major: 1, minor: 5}]"),
		"different type":               file("deviceNodes: [{path: /dev/null, type: b}]"),
		"different mode or owner":      file("deviceNodes: [{path: /dev/null, uid: 1000}]"),
		"neither a character":          file("deviceNodes: [{path: /tmp}]"),
		`permissions "none"`:           file("deviceNodes: [{path: /dev/null, permissions: none}]"),
		"empty entry":                  file("deviceNodes: [null]"),
		"invalid environment variable": file("env: [A]"),
		`unknown field "future"`:       file("future: 1"),
		"9.0.0":                        {"run/a.yaml": strings.Replace(specWith("env: [A=1]"), "1.1.0", "9.0.0", 1)},
		"remove one":                   {"run/a.yaml": specWith("env: [A=1]"), "run/b.yaml": specWith("env: [A=2]")},
		"the driver's log":             nil,
	} {
		_, err := Apply(t.Context(), debian12Containerd, writeSpecDirs(t, files), parts.ContainerEdits{CDI: []string{"v.com/c=d"}})
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "v.com/c=d") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
