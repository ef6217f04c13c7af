package env

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	v1 "k8s.io/api/core/v1"
)

func TestLookupVariable(t *testing.T) {
	text := "# comment\n\n  A='1'\nB='two\nlines'  # more\nC=\nD= 'x'\nE='it is # no comment'\nwrong\nF='after'\n"
	for _, file := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n")} {
		for key, want := range map[string]string{"A": "1", "B": "two\nlines", "C": "", "D": "", "E": "it is # no comment"} {
			if got, ok, err := lookupVariable(file, key); got != want || !ok || err != nil {
				t.Errorf("%s: got %q, %v, %v, want %q", key, got, ok, err, want)
			}
		}
		if _, _, err := lookupVariable(file, "F"); err == nil || !strings.Contains(err.Error(), "line 9") {
			t.Errorf("got %v, want an error for line 9", err)
		}
	}
	if got, ok, err := lookupVariable("A='1'", "B"); got != "" || ok || err != nil {
		t.Errorf("a variable that is not there: %q, %v, %v", got, ok, err)
	}
	for _, wrong := range []string{"A=1", "A='1", "A='1'2", "='1'", "A ='1'", "A"} {
		if v, ok, err := lookupVariable(wrong, "A"); err == nil {
			t.Errorf("%s was parsed as %q, %v, want an error", wrong, v, ok)
		}
	}
}

func TestFileKeyRef(t *testing.T) {
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	secret := filepath.Join(dir, "secret")
	for _, err := range []error{
		os.Mkdir(data, 0o777),
		os.WriteFile(filepath.Join(data, "config.env"), []byte("A='1'\n"), 0o600),
		os.WriteFile(secret, []byte("A='of the host'\n"), 0o600),
		os.Symlink(secret, filepath.Join(data, "outside")),
		syscall.Mkfifo(filepath.Join(data, "pipe"), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	pod := &v1.Pod{Spec: v1.PodSpec{Volumes: []v1.Volume{
		{Name: "data", VolumeSource: v1.VolumeSource{EmptyDir: &v1.EmptyDirVolumeSource{}}},
		{Name: "disk", VolumeSource: v1.VolumeSource{HostPath: &v1.HostPathVolumeSource{Path: "/"}}},
	}}}
	yes := true
	for name, c := range map[string]struct {
		ref   v1.FileKeySelector
		value string
		set   bool
		err   string
	}{
		"a key":                  {v1.FileKeySelector{VolumeName: "data", Path: "config.env", Key: "A"}, "1", true, ""},
		"no such key":            {v1.FileKeySelector{VolumeName: "data", Path: "config.env", Key: "B"}, "", false, "couldn't find key B"},
		"no such key, optional":  {v1.FileKeySelector{VolumeName: "data", Path: "config.env", Key: "B", Optional: &yes}, "", false, ""},
		"no such file":           {v1.FileKeySelector{VolumeName: "data", Path: "x.env", Key: "A"}, "", false, "no such file"},
		"no such file, optional": {v1.FileKeySelector{VolumeName: "data", Path: "x.env", Key: "A", Optional: &yes}, "", false, ""},
		"a link out of it":       {v1.FileKeySelector{VolumeName: "data", Path: "outside", Key: "A"}, "", false, "escapes"},
		"a pipe":                 {v1.FileKeySelector{VolumeName: "data", Path: "pipe", Key: "A"}, "", false, "not a regular file"},
		"another kind of volume": {v1.FileKeySelector{VolumeName: "disk", Path: "etc/passwd", Key: "A"}, "", false, "not an emptyDir"},
	} {
		container := &v1.Container{Env: []v1.EnvVar{{Name: "V", ValueFrom: &v1.EnvVarSource{FileKeyRef: &c.ref}}}}
		vars, err := Of(context.Background(), pod, container, Facts{VolumesDir: dir})
		if c.err != "" {
			if err == nil || !strings.Contains(err.Error(), c.err) {
				t.Errorf("%s: %v, want an error with %q", name, err, c.err)
			}
			continue
		}
		if err != nil || (len(vars) == 1) != c.set || c.set && vars[0].Value != c.value {
			t.Errorf("%s: got %v, %v", name, vars, err)
		}
	}
}
